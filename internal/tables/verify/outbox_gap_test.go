package verify

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

func TestOnlyEvidenceShowsThatARowIsNewerThanItsOutbox(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	ago := func(hours time.Duration) time.Time { return now.Add(-hours * time.Hour) }
	for name, c := range map[string]struct {
		created                    time.Time
		zone                       time.Duration
		beforeGap, untouched, want bool
	}{
		"in the gap":                   {created: ago(9), want: true},
		"in a long transaction":        {created: ago(11), want: true},
		"during the last poll":         {created: ago(10), beforeGap: true, want: true},
		"history that was updated":     {created: ago(21)},
		"history with a later time":    {created: ago(9), beforeGap: true},
		"in an unknown zone":           {created: ago(9), zone: absent.MaxZoneOffset},
		"the same, and only inserts":   {created: ago(9), zone: absent.MaxZoneOffset, untouched: true},
		"no time, and only inserts":    {untouched: true},
		"no time, and before the gap":  {untouched: true, beforeGap: true},
		"no time, and perhaps updated": {},
	} {
		x := eventExpiry{now: now, zone: c.zone, untouched: c.untouched}
		x.gap, x.began = stale.Window{From: ago(10), To: ago(8)}, checkpoint.CatalogPoll{At: ago(20)}
		if got := x.followsBeginning(c.created, c.beforeGap); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
