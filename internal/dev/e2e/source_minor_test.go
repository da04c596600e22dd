package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// In these releases, the walsender keeps treating a table as unpublished if a transaction wrote to it before it
// joined and commits afterwards.
func TestATableThatJoinsWhileItIsWrittenOnAnOldMinor(t *testing.T) {
	t.Parallel()
	b := newFixtureOn(t, harness.Postgres(t, harness.Release("17.4.0")), harness.Kafka(t))
	b.set("snapshot.mode", "initial")
	b.pg.Exec(`CREATE TABLE other (id int PRIMARY KEY)`)
	p := b.stream()
	b.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY)`)
	long := b.session()
	b.exec(long, `BEGIN; INSERT INTO t VALUES (0)`)
	p.WaitLog(longTimeout, exactMessage(logmsg.TableAdded), harness.Field("table", "public.t"))
	b.exec(long, `INSERT INTO t VALUES (1); COMMIT`)
	last := 1
	// Keep inserting during and after the read.
	harness.WaitFor(t, "the table to be read", longTimeout, func() (bool, error) {
		last++
		b.pg.Exec(fmt.Sprintf(`INSERT INTO t VALUES (%d)`, last))
		return sumMetric(p.Admin().Metrics(), "walrelay_snapshot_rows_total", `table="public.t"`) > 0, nil
	})
	insertIDs(b.pg, last+1, last+30)
	want := map[int]bool{}
	for id := range last + 31 {
		want[id] = true
	}
	harness.WaitFor(t, "every row", longTimeout, func() (bool, error) {
		for _, id := range rowIDs(t, b.kafka.Committed(t, b.topic("t"))) {
			delete(want, id)
		}
		return len(want) == 0, nil
	})
	b.stop(p)
}

// From PostgreSQL 19 on, creating a logical slot raises the effective wal_level. Older versions need a restart.
func TestWALLevelReplica(t *testing.T) {
	t.Parallel()
	harness.EachMajor(t, func(t *testing.T, major int) {
		c := newScenario(t, harness.Major(major), harness.Dedicated(), harness.Setting("wal_level", "replica"))
		c.pg.Exec("CREATE TABLE t (id int PRIMARY KEY)")
		if major < 19 {
			if code, _, stderr := c.command("run"); code != 4 || !strings.Contains(stderr, "wal_level = logical") {
				t.Errorf("exit code %d, want 4 and the setting to change: %s", code, stderr)
			}
			return
		}
		c.start()
		c.pg.Exec("INSERT INTO t VALUES (1)")
		c.wantKeys(1)
		c.stop()
	})
}
