package tablestate

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

func TestAGapHasOnlyAHorizonThatThePositionHasPassed(t *testing.T) {
	member := checkpoint.Member{Began: checkpoint.CatalogPoll{LSN: 10, At: time.Unix(10, 0), Horizon: 100}}
	for name, c := range map[string]struct {
		at, from   int64
		last, want checkpoint.XID
	}{
		"caught up":          {at: 31, from: 30, last: 300, want: 300},
		"lagging":            {at: 20, from: 20, last: 300, want: 100},
		"before the outbox":  {at: 5, from: 10, last: 300},
		"after a wraparound": {at: 20, from: 20, last: 1 << 32},
		"after a restore":    {at: 31, from: 31},
	} {
		cp := checkpoint.Checkpoint{
			Position: checkpoint.Position{LSN: checkpoint.LSN(c.at), CommitTime: time.Unix(c.at, 0)},
			LastPoll: checkpoint.CatalogPoll{LSN: 30, At: time.Unix(30, 0), Horizon: c.last},
			Members:  map[string]checkpoint.Member{"s.o": member},
		}
		member.Marks = []checkpoint.StaleMark{SkippedEvents("s.o", 40, SkippedWindow(cp, "s.o", time.Unix(40, 0)))}
		got, _ := stale.WindowOf(member)
		if got.Horizon != c.want || got.From.Unix() != c.from || got.To.Unix() != 40 {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
