package e2e

import (
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// startMarkingUser sets up a connector for events with the README's role.
func startMarkingUser(t *testing.T, options ...harness.PGOption) *newUser {
	u := startNewUser(t, options...)
	u.fakeKafka()
	u.pg.Exec("CREATE ROLE " + u.role + " LOGIN PASSWORD 'secret'")
	u.configure("one", onlyEvents, "", "outbox: [{table: public.outbox, after: mark}]")
	u.pg.Exec(u.sh(3, "walrelay check -c c.yaml --fix=sql"))
	return u
}

func TestAForbiddenPluginIsNamedWithAndWithoutASlot(t *testing.T) {
	t.Parallel()
	u := startMarkingUser(t, harness.Major(18), harness.Dedicated())
	allow := func(list string) {
		u.pg.Exec("ALTER SYSTEM SET output_plugin_libraries = " + list)
		u.pg.Exec("SELECT pg_reload_conf()")
		u.pg.WaitValue(list, "SELECT current_setting('output_plugin_libraries')")
	}
	for range 2 {
		allow("wal2json")
		u.sh(4, "walrelay run -c c.yaml --until-caught-up", "output_plugin_libraries does not allow")
		allow("wal2json, pgoutput")
		u.sh(0, "walrelay run -c c.yaml --until-caught-up")
	}
}

func TestCheckCountsWhatAReplayNeeds(t *testing.T) {
	t.Parallel()
	u := startNewUser(t, harness.Setting("max_replication_slots", "3"), harness.Setting("max_wal_senders", "2"))
	u.fakeKafka()
	u.dsn = u.pg.DSN()
	u.configure("one", "", "", "")
	u.sh(0, "walrelay check -c c.yaml", "max_replication_slots = 3 are in use: a replay needs two",
		"max_wal_senders = 2 are in use: a replay needs two", "max_replication_slots = 4")
}

func TestCheckNamesAConstraintThatRejectsTheMark(t *testing.T) {
	t.Parallel()
	u := startMarkingUser(t)
	u.pg.Exec(`ALTER TABLE outbox ADD sent bool DEFAULT false, ADD CONSTRAINT "Tied" CHECK (sent OR published_at IS NULL)`)
	report := u.sh(3, "walrelay check -c c.yaml", "constraint Tied of outbox public.outbox rejects")
	u.pg.Exec(regexp.MustCompile(`ALTER TABLE .*`).FindString(report))
	u.sh(0, "walrelay check -c c.yaml; walrelay run -c c.yaml --until-caught-up")
	u.pg.WaitValue("1", "SELECT count(published_at) FROM outbox")
}
