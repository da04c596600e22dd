package check

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/relay/anchor"
)

func TestOnlyABacklogAndTheAnchorRetainWALDuringARead(t *testing.T) {
	for name, c := range map[string]struct {
		backlog float64
		anchor  anchor.Retention
		want    int64
	}{
		"tables":             {0, anchor.Retention{}, 60},
		"a backlog":          {500, anchor.Retention{}, 560},
		"the anchor's bytes": {0, anchor.Retention{WAL: 900, Time: time.Hour}, 900},
		"the anchor's time":  {0, anchor.Retention{WAL: 9000, Time: time.Hour}, 3600},
		"the whole read":     {0, anchor.Retention{WAL: 9000, Time: 3 * time.Hour}, 7200},
	} {
		if got := retainedWAL(1, 7200, c.backlog, c.anchor); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
}

func TestTheSlowestLimitDecidesTheDuration(t *testing.T) {
	for _, c := range []struct {
		e       Estimate
		maxRate int64
		want    float64
	}{
		{Estimate{Rows: 10 * assumedRows}, 0, 10},
		{Estimate{Rows: 10 * assumedRows}, 5 * assumedRows, 10},
		{Estimate{Rows: 1000}, 10, 100},
		{Estimate{Rows: 1000, Read: 7 * assumedBytes}, 0, 7},
	} {
		if c.e.setDuration(c.maxRate); c.e.Seconds != c.want {
			t.Errorf("%+v: want %v s", c.e, c.want)
		}
	}
}
