package capture

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walrelay/walrelay/router"
)

// simulatePace runs a snapshot that can send one row of 1 KiB every 100 µs, beside a change every gap. It returns the
// rows that were sent, and the share of the changes that met rows.
func simulatePace(p *pace, length, gap time.Duration) (rows int, met float64) {
	const step = 100 * time.Microsecond
	began, changes, delayed := time.Unix(1e9, 0), 0, 0
	for at := time.Duration(0); at < length; at += step {
		now := began.Add(at)
		allowed, _ := p.allow(now)
		if allowed > 0 {
			p.sent(now, 1<<10)
			rows++
		}
		if gap > 0 && at%gap == 0 {
			p.changed(now)
			changes++
			delayed += min(allowed, 1)
		}
	}
	return rows, float64(delayed) / float64(max(changes, 1))
}

func TestPace(t *testing.T) {
	for name, tt := range map[string]struct {
		maxRate     int
		length, gap time.Duration
		least, most int
		met         float64
	}{
		"alone":                 {0, 10 * time.Second, 0, 100_000, 100_000, 0},
		"beside a few changes":  {0, 10 * time.Second, 500 * time.Millisecond, 100_000, 100_000, 1},
		"beside 50 a second":    {0, 10 * time.Second, 20 * time.Millisecond, 33_000, 34_000, 0.35},
		"beside 1,000 a second": {0, 10 * time.Second, time.Millisecond, 33_000, 34_000, 0.35},
		"a small read":          {0, 100 * time.Millisecond, time.Millisecond, 1000, 1000, 1},
		"limited":               {2000, 10 * time.Second, 0, 20_000, 20_201, 0},
		"limited to one":        {1, 10 * time.Second, 0, 10, 11, 0},
		"limited, and busy":     {500, 10 * time.Second, time.Millisecond, 5000, 5051, 1},
	} {
		rows, met := simulatePace(&pace{maxRate: tt.maxRate}, tt.length, tt.gap)
		if rows < tt.least || rows > tt.most || met > tt.met {
			t.Errorf("%s: %d rows, which %.2f of the changes met; want %d to %d, and at most %.2f",
				name, rows, met, tt.least, tt.most, tt.met)
		}
	}
}

func TestAPrioritizedSnapshotYieldsOnlyToItsRateLimit(t *testing.T) {
	for maxRate, want := range map[int]int{0: 100_000, 2000: 20_200} {
		p := &pace{maxRate: maxRate, prioritized: true}
		if rows, _ := simulatePace(p, 10*time.Second, time.Millisecond); rows != want {
			t.Errorf("max-rate %d: %d rows beside a busy stream, want %d", maxRate, rows, want)
		}
		if share := p.batchShare(p.turnBegan, 8<<20); share < 8<<20 {
			t.Errorf("max-rate %d: rows get %d bytes of a batch, want all", maxRate, share)
		}
	}
}

func TestTheRateLimitWakesTheLoopAndSparesRowsThatTheStreamAwaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.snapshots.MaxRate = 1
		s.transaction("create a 1 2 3 4")
		s.start()
		s.run()
		if out := s.out.String(); !strings.Contains(out, "a 1") || strings.Contains(out, "a 2") {
			t.Fatalf("want only the first row at once:\n%s", out)
		}
		if wake := s.tables.NextWake(time.Now()); wake != time.Second-rateStep {
			t.Errorf("the next row is due in %s, want %s", wake, time.Second-rateStep)
		}
		s.tables.Rows.awaited = true
		if _, err := s.tables.Rows.Emit(t.Context(), s, router.NewBatch(s.tables.o.Limits), 0, time.Now()); err != nil {
			t.Fatal(err)
		}
		if len(s.records) != 3 {
			t.Errorf("records %q, want the other three rows", s.records)
		}
	})
}
