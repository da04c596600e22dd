package survey

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestAFormerOutboxHasAWarningOnlyIfItIsSentAsATable(t *testing.T) {
	for _, selected := range []bool{true, false} {
		s := New(Options{})
		s.o.Publications.Match = func(_, _ string) bool { return selected }
		v := &Result{all: []replication.Table{{OID: 1, Schema: "public", Name: "outbox"}}}
		v.in.Checkpoint.Members = map[string]checkpoint.Member{
			"public.outbox": {OID: 1, Outbox: true, Left: &checkpoint.CatalogPoll{}},
		}
		if warnings := s.configChanges(v); (len(warnings) > 0) != selected {
			t.Errorf("selected: %t, warnings: %v", selected, warnings)
		}
	}
}
