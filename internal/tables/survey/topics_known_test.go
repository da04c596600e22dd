package survey

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestACheckpointKnowsOnlyTheTopicsThatItsTablesHaveHad(t *testing.T) {
	known := knownTopicsOf(checkpoint.Checkpoint{
		Members: map[string]checkpoint.Member{
			"s.same":      {OID: 1, Topic: checkpoint.Topic{Name: "same", ID: "1"}},
			"s.recreated": {OID: 2, Topic: checkpoint.Topic{Name: "recreated", ID: "2"}},
			"s.moved":     {OID: 3, Topic: checkpoint.Topic{Name: "former", ID: "3"}},
			"s.uncreated": {OID: 4, Topic: checkpoint.Topic{Name: "uncreated"}},
			"s.unnamed":   {OID: 5},
			"s.aside":     {OID: 6, Left: &checkpoint.CatalogPoll{LSN: 1}},
		},
		Tables: map[uint32]checkpoint.TableProgress{3: {Table: "s.moved"}, 7: {Table: "s.memberless"}},
	}, func(_, table string) string { return table })
	for topic, want := range map[string]bool{
		"same": true, "unnamed": true, "memberless": true,
		"recreated": false, "moved": false, "uncreated": false, "aside": false, "new": false,
	} {
		if known.has(topic, "1") != want {
			t.Errorf("%s: want %t", topic, want)
		}
	}
	if !known.has("uncreated", "") {
		t.Error("without topic IDs, the name must be enough")
	}
}
