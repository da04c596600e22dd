package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A migration holds table b until Sync waits for it, and then goes on.
func TestSyncLetsAMigrationFinish(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		conn, app := mustConnect(t, s.dsn), mustConnect(t, s.dsn)
		for _, c := range []struct{ statement, want string }{
			{"LOCK a, c NOWAIT", "[public.a public.b public.c]"}, // a lock that Sync holds could close a cycle
			{"DROP TABLE b", "[public.a public.c]"},
			{"DROP TABLE b; CREATE TABLE b (id int)", "[public.a public.c]"},
			{"ALTER TABLE b RENAME TO d", "[public.a public.c]"},
			{"ALTER TABLE b DROP CONSTRAINT b_pkey", "[public.a public.c]"},
			{"ALTER TABLE b SET UNLOGGED", "[public.a public.c]"},
		} {
			mustExec(t, app, "DROP TABLE IF EXISTS a, b, c, d", "CREATE TABLE a (id int PRIMARY KEY)",
				"CREATE TABLE b (id int PRIMARY KEY)", "CREATE TABLE c (id int PRIMARY KEY)", "BEGIN", "LOCK b")
			plan := mustPlan(t, conn, PlanOptions{Publication: "p", Match: anyTable})
			done := make(chan error, 1)
			go func() {
				for {
					if changes, err := Sync(t.Context(), conn, plan); err != nil || len(changes.Locked) == 0 {
						done <- err
						return
					}
				}
			}()
			harness.WaitFor(t, "Sync to wait", time.Minute, func() (waits bool, err error) {
				mustScan(t, app, "SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'b'::regclass AND NOT granted)", &waits)
				return waits, nil
			})
			mustExec(t, app, c.statement, "COMMIT")
			if err := <-done; err != nil {
				t.Errorf("%s: %v", c.statement, err)
			}
			if got := fmt.Sprint(published(t, conn, "p")); got != c.want {
				t.Errorf("%s: published %s, want %s", c.statement, got, c.want)
			}
		}
	})
}

func TestSyncNeedsNoRightsOnAPublishedTableThatWasDropped(t *testing.T) {
	onServers(t, func(t *testing.T, s server) {
		conn := mustConnect(t, s.dsn)
		mustExec(t, conn, "CREATE TABLE a (id int PRIMARY KEY)", "CREATE PUBLICATION p FOR TABLE a")
		plan := mustPlan(t, conn, PlanOptions{Publication: "p", Match: anyTable})
		plan.All[0].Owned = false
		mustExec(t, conn, "DROP TABLE a")
		if _, err := Sync(t.Context(), conn, plan); err != nil {
			t.Error(err)
		}
	})
}
