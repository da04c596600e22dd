package relay

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// The run is stopped while many dead letters of an open transaction wait for the complete transactions to be
// delivered. It drops them, so no position may record them as delivered.
func TestDroppedDeadLettersAreNotCut(t *testing.T) {
	l := steppedLoop(t)

	complete := checkpoint.Position{LSN: 200, CommitLSN: 190}
	l.pos = complete
	l.advance(true)
	// The next transaction: as many dead letters as a checkpoint takes.
	rel := &replication.Relation{OID: 1, Schema: "public", Name: "outbox", Columns: []replication.Column{{Name: "id"}}}
	txn := &replication.Transaction{CommitLSN: 300, CommitTime: time.Unix(1000, 0)}
	l.txn.cursor = replication.NewCutCursor(txn, l.pos)
	for range 1000 {
		c := &replication.Change{Op: replication.OpCreate, Relation: rel, Txn: txn}
		l.txn.cursor.Locate(c)
		if err := l.marks.Routed(c, true, l.progress()); err != nil {
			t.Fatal(err)
		}
		l.enforceLimits()
	}
	if !l.stalled || l.pos != complete {
		t.Fatalf("the batch waits: %t, at %s; want it to, at %s", l.stalled, l.pos, complete)
	}
	l.beginStop()
	l.maybeDeliver(false)
	if d := <-l.deliveries; d.cp.Position != complete {
		t.Errorf("delivered %s, want %s", d.cp.Position, complete)
	}
	if l.current.Moved() || l.pos != complete {
		t.Errorf("after the delivery the position is %s, to be delivered: %t; want %s, and nothing left", l.pos, l.current.Moved(), complete)
	}
}

func TestABatchFillsWhileKafkaCompletesTheLastTransaction(t *testing.T) {
	const ms = time.Millisecond
	l, now := steppedLoop(t), time.Now()
	l.settleTime, l.firstRecordAt = 3*ms, now.Add(-time.Second)
	for _, c := range []struct{ maxDelay, sinceDelivery, want time.Duration }{
		{5 * ms, ms, 2 * ms}, {5 * ms, 3 * ms, 0}, {2 * ms, ms, ms}, {0, 0, 0},
	} {
		l.maxDelay, l.deliveredAt = c.maxDelay, now.Add(-c.sinceDelivery)
		if got := l.fillTime(now); got != c.want {
			t.Errorf("%+v: the batch fills for %s more", c, got)
		}
	}
}

func TestALongMaxDelayHoldsUpNeitherABacklogNorTheEndOfARun(t *testing.T) {
	const ms = time.Millisecond
	l, now := steppedLoop(t), time.Now()
	for delay, want := range map[time.Duration]time.Duration{5 * ms: 100 * ms, 250 * ms: 1000 * ms, 3000 * ms: 3000 * ms} {
		l.maxDelay = delay
		if got := l.behindDelay(); got != want {
			t.Errorf("with max-delay %s, a backlog's batch fills for %s, want %s", delay, got, want)
		}
	}
	l.maxDelay, l.firstRecordAt, l.deliveredAt = time.Second, now, now
	for target, want := range map[checkpoint.LSN]time.Duration{l.pos.LSN + 1: time.Second, l.pos.LSN: hurriedDelay} {
		l.target = target
		if got := l.fillTime(now); got != want {
			t.Errorf("with the target %s, the batch fills for %s, want %s", target, got, want)
		}
	}
}

// steppedLoop returns a loop that marks the rows of public.outbox. The test calls its methods directly.
func steppedLoop(t *testing.T) *loop {
	b := newBench(t)
	b.marks = true
	l := b.newLoop()
	l.deliveries = make(chan delivery, 1)
	return l
}
