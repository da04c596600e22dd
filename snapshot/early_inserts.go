package snapshot

import (
	"math"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// noInsert is TableProgress.FirstInsert before the first.
const noInsert = checkpoint.LSN(math.MaxUint64)

// earlyInserts finds the outbox rows that a transaction wrote before their table was published. One walsender may send
// them and the next may not, so a restart could not tell whether they were delivered.
type earlyInserts struct {
	// unpublished is TableProgress.Unpublished. Below it, the stream never delivers.
	unpublished checkpoint.LSN
	// first is TableProgress.FirstInsert. It decides if nothing tells when the table was published: early rows precede
	// all others in the WAL, so a resent insert below it has never been an event.
	first  checkpoint.LSN
	passed checkpoint.LSN // the lowest of this session
	// complete means that the table was added before the stream's first change, so it sees all that is resent.
	complete bool
}

// passInsert reports whether an outbox insert is, or was, delivered by the stream.
func (t *table) passInsert(c *replication.Change) bool {
	e, resent := &t.early, t.m.delivered(c)
	if c.LSN < e.unpublished || resent && c.LSN < e.first {
		return false
	}
	e.passed = min(e.passed, c.LSN)
	if !resent && t.storeFirstInsert() {
		t.markDirty()
	}
	return true
}

// noteFirstInsert is storeFirstInsert once every delivered transaction was resent. They come in the order of their
// commits, so the lowest LSN is not known earlier.
func (t *table) noteFirstInsert() bool { return !t.m.resending() && t.storeFirstInsert() }

// storeFirstInsert reports whether the progress has changed.
func (t *table) storeFirstInsert() bool {
	e := &t.early
	if !e.complete && e.first == 0 || e.first != 0 && e.first <= e.passed {
		return false
	}
	e.first = e.passed
	return true
}
