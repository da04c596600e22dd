package e2e

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A refused start has created no publication, so a statement that adds a table to one would fail.
func TestTheRemedyOfARefusedFirstStartRuns(t *testing.T) {
	t.Parallel()
	files := map[string]string{
		"columns": "  columns: {public.orders: {exclude: [note]}}",
		"outbox":  markedOutbox,
	}
	if harness.DefaultMajor(t) >= 15 {
		files["rows"] = "  rows: {public.orders: 'id > 0'}"
	}
	for name, file := range files {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startRenter(t)
			r.PG.Exec(fmt.Sprintf("ALTER ROLE %s REPLICATION; GRANT CREATE ON DATABASE %s TO %[1]s", r.Role, r.PG.Name))
			r.use(r.Config(file))
			r.KafkaScript(r.sh(3, "walrelay check --fix=kafka"))
			refusal := r.sh(4, "walrelay run --until-caught-up 2>&1")
			command := regexp.MustCompile(`(?m)^ +(walrelay check .*)$`).FindStringSubmatch(refusal)
			if command == nil {
				t.Fatal("the refusal has no command that prints the script")
			}
			r.SQL(r.sh(3, command[1]))
			r.sh(0, "walrelay run --until-caught-up; walrelay verify", "public.orders: equal: 1 rows")
		})
	}
}

func TestTheGrantsOfARefusalIncludeTheSchema(t *testing.T) {
	t.Parallel()
	u, name, records, _ := startWithScript(t)
	u.pg.Exec("CREATE SCHEMA app; ALTER TABLE outbox SET SCHEMA app; ALTER ROLE " + u.role + " REPLICATION; " +
		"CREATE PUBLICATION p FOR TABLE app.outbox")
	u.configure(name, ", publication: p, publication-mode: existing, tables: [app.*]", "",
		"snapshot: {mode: never}\noutbox: [{table: app.outbox, after: mark, snapshot: none, topic: '{prefix}.e'}]")
	const run = "walrelay run -c c.yaml --until-caught-up 2>&1"
	for _, grant := range regexp.MustCompile(`(?m)GRANT .*;$`).FindAllString(u.sh(4, run), -1) {
		u.pg.Exec(grant)
	}
	u.sh(0, run)
	u.pg.Exec("INSERT INTO app.outbox VALUES (2, 'order', '1', '{}')")
	if u.sh(0, run); records("e") != 1 {
		t.Errorf("got %d events, want 1", records("e"))
	}
}
