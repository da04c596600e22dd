package membership

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAnOutboxStaysAwaitedWhenItIsRecreatedOrRenamed(t *testing.T) {
	b, first := newBench(t), time.Unix(1000, 0)
	for i, step := range []struct {
		table string
		oid   uint32
	}{{"s.events", 50}, {"s.events", 51}, {"s.renamed", 51}} {
		b.view.lastPoll.At = first.Add(time.Duration(i) * time.Minute)
		b.AwaitOutbox(step.table, step.oid)
		m := b.Member(step.table)
		if !isAwaited(m, checkpoint.Member{OID: step.oid, Outbox: true}) || !m.Left.At.Equal(first) || WasStreamed(m) {
			t.Errorf("%v: OID %d, left %+v", step, m.OID, m.Left)
		}
	}
}
