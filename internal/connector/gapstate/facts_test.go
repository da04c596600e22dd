package gapstate

import (
	"testing"

	"github.com/walrelay/walrelay/internal/kafka"
)

func TestADismissedIncidentReturnsOnlyWithANewFact(t *testing.T) {
	missing, b, c := kafka.Sighting{Name: "t"}, kafka.Sighting{Name: "t", ID: "b", Partitions: 1},
		kafka.Sighting{Name: "t", ID: "c", Partitions: 2}
	withoutID := kafka.Sighting{Name: "t", Partitions: 1}
	var s State
	for i, step := range []struct {
		fact  Fact
		warns bool
	}{
		{IDFact(missing), true}, {IDFact(missing), false}, {IDFact(b), false}, {IDFact(b), false}, {IDFact(c), true},
		{CountFact(c), true}, {CountFact(c), false},
		{IDFact(withoutID), true}, {IDFact(withoutID), true}, {IDFact(missing), true}, {IDFact(withoutID), false},
	} {
		s.Incidents = nil
		s.Add(Incident{ID: "x", Table: "t", Fact: step.fact})
		if warns := len(s.Incidents) > 0; warns != step.warns {
			t.Errorf("step %d, %v: warns is %t", i, step.fact, warns)
		}
	}
}
