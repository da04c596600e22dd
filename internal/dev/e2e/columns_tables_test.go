package e2e

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A renamed table's columns stay hidden, also across a restart.
func TestARenamedTableStaysHidden(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, usersSQL)
	b.hideUsers()
	b.set("snapshot.mode", "never")
	p := b.stream()
	insert := func(table string, id int) string {
		return fmt.Sprintf("INSERT INTO %s VALUES (%d, %s, 1)", table, id, userValues())
	}
	b.pg.Exec(insert("users", 1))
	b.pg.Exec("ALTER TABLE users RENAME TO people")
	b.pg.Exec(insert("people", 2))
	log := b.deliveredLog(p)
	b.wantOps(log, "users", 1, 1, "c")
	b.wantOps(log, "people", 2, 2, "c")
	b.stop(p)
	b.pg.Exec(insert("people", 3))
	procs := []*harness.Proc{p, b.stream()}
	wantLine(t, procs[1].WaitLog(longTimeout, hasCode(problem.HiddenRenamed), mentions("public.people")),
		harness.Text("the table is public.people now"))
	b.wantOps(b.deliveredLog(procs[1]), "people", 3, 3, "c")
	b.stop(procs[1])
	b.pg.Exec(insert("people", 4))
	columns := b.config["source"].(map[string]any)["columns"].(yamlMap)
	columns["public.people"] = columns["public.users"]
	delete(columns, "public.users")
	q := b.stream()
	b.wantOps(b.deliveredLog(q), "people", 3, 4, "c")
	b.expectNoLeak(true, append(procs, q), secretText)
	b.stop(q)
}

//test:extended
func TestARenamedTableOfOldRowsIsHiddenByItsNewName(t *testing.T) {
	t.Parallel()
	b := newSnapshotFixture(t, usersSQL)
	b.hideUsers()
	b.set("snapshot.mode", "never")
	b.stop(b.stream())
	b.pg.Exec(fmt.Sprintf("INSERT INTO users VALUES (1, %s, 1)", userValues()))
	b.pg.Exec("ALTER TABLE users RENAME TO people")
	columns := b.config["source"].(map[string]any)["columns"].(yamlMap)
	columns["public.people"] = columns["public.users"]
	delete(columns, "public.users")
	p := b.stream()
	b.wantOps(b.deliveredLog(p), "users", 1, 1, "c")
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
	b.stop(p)
}

// The WAL may still have rows of a table that is gone; its entry may stay.
//
//test:extended
func TestATableThatIsDroppedKeepsItsEntry(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"initial", "never"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := newSnapshotFixture(t, usersSQL)
			b.hideUsers()
			b.set("snapshot.mode", mode)
			p := b.stream()
			if mode == "initial" {
				b.waitTable(p, "public.users", allRows)
			}
			b.stop(p)
			b.pg.Exec(fmt.Sprintf("INSERT INTO users VALUES (1, %s, 1)", userValues()))
			b.pg.Exec("DROP TABLE users")
			for range 2 {
				p = b.stream()
				b.wantOps(b.deliveredLog(p), "users", 1, 1, "c")
				b.expectNoLeak(true, []*harness.Proc{p}, secretText)
				b.stop(p)
			}
		})
	}
}
