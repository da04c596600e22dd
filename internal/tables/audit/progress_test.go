package audit

import (
	"testing"
	"time"
)

func TestProgressCountsOnlyCompleteComparisonsAsEqual(t *testing.T) {
	now := time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC)
	early := now.Add(-time.Hour)
	b := NewBoard(nil)
	for _, s := range []TableStatus{
		{Table: "equal", Equal: now}, {Table: "earlier", Equal: early}, {Table: "new"},
		{Table: "repaired", Equal: early, differed: now}, {Table: "expired", Equal: now, differed: now},
		{Table: "differs", Equal: early, Differences: map[string]int64{"missing": 1}},
		{Table: "unreadable", Equal: early, Problem: "denied"},
	} {
		b.set(s, false)
	}
	tables := b.Status(now)
	want := "2 of 7 tables compared and equal up to 08:00:00 UTC, 1 compared only in part, " +
		"1 different, 1 not comparable, 2 not compared yet"
	if got := Progress(tables, now); got != want {
		t.Errorf("got %q", got)
	}
	if got := Problems(tables); len(got) != 2 || got[0].Text != "differs: differs: missing 1" {
		t.Errorf("got %v", got)
	}
}
