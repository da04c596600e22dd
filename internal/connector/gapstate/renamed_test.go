package gapstate

import (
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/router/outbox"
)

func TestOnlyARenameThatChangesTheTopicLeavesAFormerName(t *testing.T) {
	var s State
	isTaken := func(string) bool { return false }
	expect := func(schema, topic string, until int64, want ...string) {
		t.Helper()
		got, at := s.FormerNames(&outbox.Options{Schema: schema, Table: "outbox", Topic: topic})
		if !slices.Equal(got, want) || len(want) > 0 && at.Unix() != until {
			t.Errorf("%s with %s: %v until %d, want %v until %d", schema, topic, got, at.Unix(), want, until)
		}
	}
	both := []string{"a.outbox", "b.outbox"}
	s.UseNames("b.outbox", both, isTaken, time.Unix(1, 0))
	s.UseNames("b.outbox", both, isTaken, time.Unix(2, 0))
	expect("b", "ev.{schema}", 1, "a.outbox")
	expect("b", "ev.{table}", 0)
	s.UseNames("a.outbox", both, isTaken, time.Unix(3, 0))
	expect("a", "ev.{schema}", 3, "b.outbox")
	s.UseNames("b.outbox", both, isTaken, time.Unix(4, 0))
	expect("b", "ev.{schema}", 4, "a.outbox")
	s.UseNames("c.outbox", []string{"b.outbox"}, isTaken, time.Unix(5, 0)) // after a move, which forgets the first name
	expect("c", "ev.{schema}", 5, "a.outbox", "b.outbox")
}
