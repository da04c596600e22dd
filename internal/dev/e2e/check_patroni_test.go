package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// patroniAdvice returns the YAML in the output of check.
func patroniAdvice(report string) string {
	return regexp.MustCompile(` *ignore_slots:\n( *- .*\n)+`).FindString(report)
}

// A connection imitates Patroni. TestFailoverDrillOfARestart gives the lines to the real one.
func TestCheckPrintsTheLinesForPatroni(t *testing.T) {
	t.Parallel()
	r := startRenter(t, harness.Dedicated()) // other tests would see the connection
	r.SetUp(r.use(r.Config("  slot: '007'")))
	if strings.Contains(r.sh(0, "walrelay check"), "Patroni") {
		t.Error("check names Patroni on a plain server")
	}
	conn, err := pgconn.Connect(t.Context(), r.PG.Server.Database("postgres"))
	r.newUser.must(err)
	defer conn.Close(t.Context())
	for _, name := range []string{"Patroni", "Patroni heartbeat"} {
		r.newUser.must(conn.Exec(t.Context(), "SET application_name = '"+name+"'").Close())
		var advice any
		r.newUser.must(yaml.Unmarshal([]byte(patroniAdvice(r.sh(0, "walrelay check"))), &advice))
		if got := fmt.Sprint(advice); got != "map[ignore_slots:[map[name:007] map[name:007_anchor]]]" {
			t.Errorf("%s: the advice is %s", name, got)
		}
	}
	r.SQL(r.sh(0, "walrelay check --fix=sql", "-- ignore_slots"))
}
