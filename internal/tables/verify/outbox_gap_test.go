package verify

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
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

func TestModeNeverExcusesOnlyOldRowsThatNoWarningAsksFor(t *testing.T) {
	began := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	gapFrom := func(from time.Time) stale.Subject {
		return stale.GapAt(8, stale.Window{From: from, To: from.Add(time.Hour), Horizon: 7})
	}
	const old = "2026-06-01 11:00:00+00"
	for name, tc := range map[string]struct {
		created          string
		zone             time.Duration
		initial, wasRead bool
		incident         gapstate.Incident
		gap              stale.Subject
		excused          bool
	}{
		"an old row":                   {created: old, excused: true},
		"a later row":                  {created: "2026-06-01 12:00:01+00"},
		"no time":                      {},
		"in an unknown zone":           {created: old, zone: absent.MaxZoneOffset},
		"another mode":                 {created: old, initial: true},
		"read under an earlier mode":   {created: old, wasRead: true},
		"under its warning":            {created: old, incident: gapstate.Incident{ID: rowsIgnored, Table: "a.outbox"}},
		"under that of further tables": {created: old, incident: gapstate.Incident{ID: rowsIgnored}},
		"under that of another table":  {created: old, incident: gapstate.Incident{ID: rowsIgnored, Table: "b.outbox"}, excused: true},
		"set aside at first":           {created: old, gap: stale.GapFirst},
		"a gap from the beginning":     {created: old, gap: gapFrom(began)},
		"a later gap":                  {created: old, gap: gapFrom(began.Add(time.Hour)), excused: true},
	} {
		c := &tablePass{run: &run{}, table: snapshot.Table{Schema: "a", Name: "outbox"}}
		c.events = events{setting: snapshot.BacklogPending, mark: -1}
		c.events.expiry = eventExpiry{zone: tc.zone, filled: &c.filled}
		c.o.Snapshot.Never, c.member.Began.At = !tc.initial, began
		if tc.wasRead {
			c.events.began = began
		}
		if tc.gap != "" {
			c.member.Marks = []checkpoint.StaleMark{stale.Mark{Kind: stale.Events, Subject: tc.gap}.WithText("gap")}
		}
		c.events.ignored = c.ignoredUntil(gapstate.State{Incidents: []gapstate.Incident{tc.incident}})
		row := replication.Tuple{{Kind: replication.ValueText, Text: []byte(tc.created)}}
		if got := c.origin(row, false) != rowRequired; got != tc.excused {
			t.Errorf("%s: the row may lack its event: %t", name, got)
		}
	}
}
