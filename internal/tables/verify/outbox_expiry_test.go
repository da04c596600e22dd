package verify

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

func TestOnlyEvidenceShowsThatAnEventHasNotExpired(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	mark := stale.Mark{Kind: stale.Events, Subject: stale.GapAt(8, stale.Window{From: ago(10), To: ago(8), Horizon: 7})}
	gap, _ := stale.WindowOf(checkpoint.Member{Marks: []checkpoint.StaleMark{mark.WithText("")}})
	busy, emptied := absent.Retention{Complete: ago(100)}, absent.Retention{Complete: now, Keeps: 168 * time.Hour}
	for name, c := range map[string]struct {
		topic                  absent.Retention
		created                time.Time
		zone                   time.Duration
		inGap, untouched, want bool
	}{
		"after the oldest record":      {topic: busy, created: ago(80), want: true},
		"just after it":                {topic: busy, created: ago(99)},
		"in an unknown zone":           {topic: busy, created: ago(80), zone: absent.MaxZoneOffset},
		"in the future":                {topic: busy, created: ago(-1)},
		"recent, but in no gap":        {topic: emptied, created: ago(9)},
		"in the gap":                   {topic: emptied, created: ago(9), inGap: true, want: true},
		"updated in the gap":           {topic: emptied, created: ago(11), inGap: true},
		"after the gap":                {topic: emptied, created: ago(7), inGap: true},
		"with a short retention":       {topic: absent.Retention{Complete: now, Keeps: 12 * time.Hour}, created: ago(9), inGap: true},
		"no time, and only inserts":    {topic: busy, inGap: true, untouched: true},
		"no time, and perhaps updated": {topic: busy, inGap: true},
	} {
		x := eventExpiry{now: now, gap: gap, zone: c.zone, untouched: c.untouched}
		if got := x.cannotHaveExpired(c.topic, c.created, c.inGap); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
