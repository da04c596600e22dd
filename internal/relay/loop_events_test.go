package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// slowSource takes a round's time for each event, as a lookup can. It needs the clock of synctest.
type slowSource struct{ source }

func (s slowSource) TryNext() (*replication.Event, error) {
	<-time.After(roundTime)
	return s.source.TryNext()
}

func TestASlowRoundEndsAtTheNextCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		l := b.newLoop()
		l.source = slowSource{b}
		for _, end := range []checkpoint.LSN{200, 300} {
			txn := &replication.Transaction{CommitLSN: end - 10, EndLSN: end}
			b.push([]*replication.Event{{Kind: replication.KindBegin, Txn: txn}, {Kind: replication.KindCommit, Txn: txn}})
		}
		drained, _, err := l.readEvents(t.Context())
		b.check(err)
		if drained || l.pos.LSN != 200 {
			t.Errorf("the round ended at %d, drained: %t; want 200, with more to read", l.pos.LSN, drained)
		}
	})
}
