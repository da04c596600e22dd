package e2e

import (
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestTheScriptForAServerWithoutFreeSlotsMakesRoomForAllFiles(t *testing.T) {
	t.Parallel()
	u := startNewUser(t, harness.Dedicated(), harness.Setting("max_replication_slots", "2"))
	u.fakeKafka()
	u.dsn = u.pg.DSN()
	u.pg.Exec("SELECT pg_create_physical_replication_slot('theirs_' || n) FROM generate_series(1, 2) n")
	for _, name := range []string{"a", "b", "d"} {
		u.configure(name, "", "", "")
		u.sh(0, "mv c.yaml "+name+".yaml")
	}
	const files = "-c a.yaml b.yaml d.yaml"
	script := u.sh(3, "walrelay check --fix=sql "+files)
	for _, statement := range regexp.MustCompile(`(?m)^ALTER SYSTEM .*`).FindAllString(script, -1) {
		u.pg.Exec(statement)
	}
	u.must(u.pg.Server.Restart(t.Context(), nil))
	u.requireIDs(u.findings(0, files), "-slots-too-few", "-slots-too-few-for-replay")
}
