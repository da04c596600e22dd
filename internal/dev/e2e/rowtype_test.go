package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// rowTypesSQL creates a table with hidden columns, and tables that embed its row type in every possible way.
const rowTypesSQL = `CREATE TABLE users (id int PRIMARY KEY, email text, pw text);
	CREATE TYPE pair AS (u users, n int);
	CREATE DOMAIN known AS users CHECK ((VALUE).id > 0);
	CREATE TABLE copies (id int PRIMARY KEY, old users, more users[], pair pair, pairs pair[], known known);
	CREATE TABLE events (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), event_type text, aggregate_id text, payload users)`

// hideRows hides columns of users and configures events as an outbox.
func (b *snapshotFixture) hideRows() {
	b.t.Helper()
	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"pw"}, "mask": yamlMap{"email": "sha256"}}})
	b.set("outbox", []yamlMap{{"table": "public.events", "topic": "{prefix}.events", "snapshot": "all"}})
	b.set("topics.partitions", 1)
}

// copyRow copies the row of users into every column of copies, and into an event.
func (b *snapshotFixture) copyRow(id string) {
	b.t.Helper()
	b.pg.Exec("INSERT INTO copies SELECT " + id + ", u, ARRAY[u, NULL], ROW(u, 7)::pair, ARRAY[ROW(u, 8)::pair], u FROM users u")
	b.pg.Exec("INSERT INTO events (event_type, aggregate_id, payload) SELECT 'e', 'a', u FROM users u")
}

func TestRowsOfATableWithHiddenColumnsInOtherTables(t *testing.T) {
	t.Parallel()
	for _, types := range []string{"plain", "debezium"} {
		t.Run(types, func(t *testing.T) {
			t.Parallel()
			b := newSnapshotFixture(t, rowTypesSQL)
			b.hideRows()
			b.set("format.types", types)
			if types == "debezium" {
				b.set("format.debezium.schemas-enable", true)
			}
			email, pw := secret("mail")+`, "x"`, secret("pw")+` (a,b) \ "`
			b.pg.Exec("INSERT INTO users VALUES (1, '" + email + "', '" + pw + "')")
			b.copyRow("1")
			p := b.stream()
			b.copyRow("2")
			b.pg.Exec("ALTER TABLE copies REPLICA IDENTITY FULL")
			b.pg.Exec("UPDATE copies SET id = 3 WHERE id = 2")
			b.pg.Exec("UPDATE copies SET old = NULL WHERE id = 3")
			b.pg.Exec("DELETE FROM copies WHERE id = 3")
			if types == "plain" {
				b.expectVerified(p)
			}
			log := b.deliveredLog(p)
			user := `{"id":1,"email":"` + sha(email) + `"}`
			row := `"old":` + user + `,"more":[` + user + `,null],"pair":{"u":` + user + `,"n":7},"pairs":[{"u":` + user + `,"n":8}],"known":` + user + `}`
			images := map[string]int{}
			for _, r := range log.Records {
				switch {
				case r.Topic == b.topic("copies"):
					images[r.Topic] += strings.Count(string(r.Value), row)
				case strings.HasSuffix(r.Topic, ".events") && string(r.Value) == user:
					images["events"]++
				}
			}
			// The snapshot row 1, the insert of 2, its delete and its insert as 3, and the old row of the update.
			if images[b.topic("copies")] != 5 || images["events"] != 2 {
				t.Errorf("rows: %v, want 5 of copies and 2 events", images)
				for _, r := range log.Records {
					t.Logf("%s: %s", r.Where(), r.Value)
				}
			}
			b.expectNoLeak(true, []*harness.Proc{p}, secretText)
		})
	}
}

// The stream does not report that a row type was altered, and row values have no field names.
//
//test:extended
func TestRowValuesFromBeforeAndAfterTheirTableWasAltered(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, rowTypesSQL)
	b.allowDeadEvents()
	b.hideRows()
	email, pw := secret("mail"), secret("pw")
	b.pg.Exec("INSERT INTO users VALUES (1, '" + email + "', '" + pw + "')")
	p := b.stream()
	b.copyRow("1")
	b.waitCaughtUp(p)
	b.stop(p)
	b.copyRow("2")
	b.pg.Exec("ALTER TABLE users ADD COLUMN note text; UPDATE users SET note = 'n'")
	b.copyRow("3")
	p = b.stream()
	b.waitCaughtUp(p)
	// Alter the type and write a value in one transaction.
	b.exec(b.session(), "BEGIN; ALTER TABLE users DROP COLUMN note, ADD COLUMN extra text; UPDATE users SET extra = 'x'; "+
		"INSERT INTO copies (id, old) SELECT 4, u FROM users u; COMMIT")
	b.waitCaughtUp(p)
	b.copyRow("5")
	b.waitCaughtUp(p)
	b.stop(p)
	// The fields cannot be identified from here until the stream has passed this change.
	b.copyRow("6")
	b.pg.Exec("ALTER TABLE users DROP COLUMN extra, ADD COLUMN last text; UPDATE users SET last = 'y'")
	b.copyRow("7")
	p = b.stream()
	b.waitCaughtUp(p)
	b.copyRow("8")
	log := b.deliveredLog(p)
	rows := map[float64]string{}
	for _, r := range b.records(log, "copies") {
		old, _ := r.After["old"].(map[string]any)
		if old["email"] != sha(email) || old["id"] != 1.0 {
			t.Errorf("%s: %s", r.Where(), r.Value)
		}
		for _, name := range []string{"note", "extra", "last"} {
			if old[name] != nil {
				rows[r.After["id"].(float64)] += name
			}
		}
	}
	for id, want := range map[float64]string{1: "", 2: "", 3: "note", 5: "extra", 8: "last"} {
		if rows[id] != want {
			t.Errorf("row %v has %q, want %q", id, rows[id], want)
		}
	}
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
}
