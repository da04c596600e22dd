package verify

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestABacklogIsJudgedByItsSequenceNumbers(t *testing.T) {
	// An event is read, streamed or a fix; then come its aggregate and its number. All share a key.
	for script, want := range map[string]int{
		"ra1 ra2 sa3": 0, "ra2 ra1": 1, "sa3 ra1 ra2": 2, "ra5 rb1 ra6": 0, "sa2 sa1": 0, "sa2 fa1": 0, "ra1 ra2 ra1": 0,
	} {
		var e events
		e.table.Order.Sequence.Certain = true
		var changes []change
		for i, word := range strings.Fields(script) {
			r := &kgo.Record{Headers: []kgo.RecordHeader{{Key: "aggregate_id", Value: []byte(word[1:2])}}}
			at := order{offset: int64(i), seq: snapshotSeq}
			if word[0] == 's' {
				at.seq = 0
			} else if word[0] == 'f' {
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: headerRepair})
			}
			if i > 0 {
				at.commit = changes[i-1].order.commit + 1
			}
			changes = append(changes, change{order: at, row: e.withAggregate([]byte(word[2:]), r)})
		}
		got := 0
		findOutOfOrder(changes, func(*change) { got++ })
		if got != want {
			t.Errorf("%s: %d events are out of order, want %d", script, got, want)
		}
	}
}
