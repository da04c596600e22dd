package gapstate

import (
	"fmt"
	"strings"
	"testing"
)

func TestEachWarningWhoseDismissalMovesKeysSaysHowToPrepare(t *testing.T) {
	s := State{Incidents: []Incident{{ID: "partitions-added", Table: "t0", Text: "stored", Remedy: "only dismiss"}}}
	for n := range maxAlike + 2 {
		topic := fmt.Sprint("t", n)
		s.Add(Incident{
			ID: "partitions-added", Table: topic, Text: "grown", Remedy: "stop first", KeyPartitions: map[string]int32{topic: 12},
		})
	}
	for _, i := range s.Incidents {
		if !strings.HasSuffix(i.Remedy, "stop first") {
			t.Errorf("the remedy for %q is %q", i.Table, i.Remedy)
		}
	}
}

func TestAWarningThatIsStoredAgainKeepsEachCommand(t *testing.T) {
	var s State
	for _, command := range []string{"", "replay a", "", "replay b", "replay a"} {
		s.Add(Incident{ID: "kafka-not-restored", Table: "t", Text: "lost", Remedy: "run " + command, Command: command})
	}
	if i := s.Incidents[0]; len(s.Incidents) != 1 || i.Remedy != "run replay b" || i.Command != "replay a; replay b" {
		t.Errorf("the warnings are %+v", s.Incidents)
	}
}
