package capture

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

func TestOnlySnapshotRowsWaitForThoseOfOtherTables(t *testing.T) {
	for name, c := range map[string]struct {
		tables, rows, batch int
		state               checkpoint.TableState
		want                time.Duration
	}{
		"many tables":        {10_000, 300, 300, checkpoint.TablePending, time.Second},
		"a tenth of them":    {1000, 300, 300, checkpoint.TablePending, time.Second / 10},
		"more than the most": {30_000, 300, 300, checkpoint.TablePending, maxFill},
		"with a change":      {1000, 300, 400, checkpoint.TablePending, 0},
		"without rows":       {1000, 0, 0, checkpoint.TablePending, 0},
		"the last rows":      {1000, 300, 300, checkpoint.TableDone, 0},
	} {
		m := snapshot.NewMerger(snapshot.Options{}, 0)
		m.Add(snapshot.Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{State: c.state})
		g := &Emitter{parts: parts{merger: m, schedule: snapshot.NewSchedule(m, make([]snapshot.Table, c.tables), nil)}}
		g.bytes = c.rows
		if got := g.FillTime(c.batch); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
		if name == "with a change" {
			c.want = prioritizedFill
		}
		g.pace.prioritized = true
		if got := g.FillTime(c.batch); got != c.want {
			t.Errorf("%s, with priority: %s, want %s", name, got, c.want)
		}
	}
}
