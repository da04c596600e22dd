package gapstate

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestIncidentsAreStoredOnceAndWithinALimit(t *testing.T) {
	var inbox Inbox
	for n := range 1000 {
		inbox.Report(Incident{ID: "partitions-added", Table: fmt.Sprint("public.t", n/2)})
	}
	inbox.Report(Incident{ID: "signal-rejected"})
	var s State
	if !s.Add(inbox.Pending()...) || s.Add(inbox.Pending()...) {
		t.Error("want only the first call of Add to find something new")
	}
	stored, err := Of(checkpoint.Checkpoint{Bindings: s.Bind(nil)})
	if err != nil || len(stored.Problems()) != maxAlike+2 || stored.Incidents[maxAlike].Table != "" {
		t.Fatalf("want %d tables, one entry for the others, and the signal; got %+v, %v", maxAlike, stored.Incidents, err)
	}
	sent := len(inbox.Pending())
	inbox.Report(Incident{ID: "outbox-replaced"})
	if inbox.Stored(sent); len(inbox.Pending()) != 1 {
		t.Errorf("want only the incident from after the checkpoint, got %+v", inbox.Pending())
	}
}

func TestARepeatedIncidentKeepsItsTexts(t *testing.T) {
	loss := func(n int) Incident {
		return Incident{ID: "events-not-restored", Table: "public.outbox", Text: fmt.Sprint("loss ", n)}
	}
	var inbox Inbox
	var s State
	inbox.Report(loss(1))
	s.Add(inbox.Pending()...)
	first := s.Incidents

	inbox.Report(loss(2)) // while the first is on its way
	inbox.Report(loss(1))
	if len(inbox.Pending()) != 2 || !s.Add(inbox.Pending()[1:]...) || s.Add(inbox.Pending()...) {
		t.Fatalf("want the second loss to be news once; pending: %+v", inbox.Pending())
	}
	stored, err := Of(checkpoint.Checkpoint{Bindings: s.Bind(nil)})
	if got := stored.Problems(); err != nil || len(got) != 1 || got[0].Text != "loss 1; later: loss 2" {
		t.Errorf("the status has %+v, %v", got, err)
	}
	if first[0].Later != nil {
		t.Errorf("the list of an earlier checkpoint has changed: %+v", first)
	}

	for n := range 100 {
		inbox.Report(loss(n + 3))
	}
	s.Add(inbox.Pending()...)
	want := []string{"loss 1", "loss 2", "loss 3", "loss 4", "loss 5", "it has happened again; see the log"}
	if got := s.Incidents[0].Texts(); !slices.Equal(got, want) || len(inbox.Pending()) != len(want) {
		t.Errorf("got %q from %d pending incidents, want %q", got, len(inbox.Pending()), want)
	}
}

func TestEachGrownTopicHasAnIncidentWhoseDismissalUsesItsPartitions(t *testing.T) {
	var s State
	for n := range 2 * maxAlike {
		topic := fmt.Sprint("events", n)
		s.Add(Incident{ID: "partitions-added", Table: topic, Text: "to 6", KeyPartitions: map[string]int32{topic: 6}})
	}
	s.Add(Incident{ID: "partitions-added", Table: "events0", Text: "to 9", KeyPartitions: map[string]int32{"events0": 9}})
	if first, others := s.Incidents[0], s.Incidents[maxAlike]; first.KeyPartitions["events0"] != 9 || len(others.KeyPartitions) != maxAlike {
		t.Errorf("the first incident has %v, and that of the others %v", first.KeyPartitions, others.KeyPartitions)
	}
}
