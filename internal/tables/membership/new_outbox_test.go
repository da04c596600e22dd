package membership

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

func TestAnOutboxStaysAwaitedWhenItIsRecreatedOrRenamed(t *testing.T) {
	b, first := newBench(t), time.Unix(1000, 0)
	for i, step := range []struct {
		table string
		oid   uint32
	}{{"s.events", 50}, {"s.events", 51}, {"s.renamed", 51}} {
		b.Polled(checkpoint.CatalogPoll{LSN: 100, At: first.Add(time.Duration(i) * time.Minute)}, nil)
		b.Outboxes.AwaitOutbox(step.table, step.oid)
		m := b.Member(step.table)
		if !tablestate.IsAwaited(m, checkpoint.Member{OID: step.oid, Outbox: true}) || !m.Left.At.Equal(first) || tablestate.WasStreamed(m) {
			t.Errorf("%v: OID %d, left %+v", step, m.OID, m.Left)
		}
	}
}
