package relay

import (
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// history verifies that the WAL that the server resends is what was delivered.
//
// A database restored from a volume snapshot keeps its system identifier and timeline. Once it has written as much
// WAL as before, its LSNs look normal. Its new commits below the checkpoint would be mistaken for delivered ones.
//
// There are two tests, which together cover the WAL from the slot to the position:
//
//  1. If the slot is before the last delivered transaction, the server must resend it with the same LSN and commit
//     time.
//  2. From there to the position the stream was idle, so the server must not send a transaction.
//
// A transaction that was open while a table's publication changed may be sent by only one of two walsenders. So the
// second test ignores the tables that have left, or whose first snapshot is still to come. Their topics lack no
// row if a change is skipped. For any other table, the test cannot tell such a transaction from a restore.
type history struct {
	last    checkpoint.Position     // of the checkpoint
	later   replication.Transaction // precedes last in the WAL, but has a later commit time
	same    bool                    // see resendsSame
	skipped bool                    // the server has sent a transaction before last
	// restarted means that the server was started after last, as it is in a restore.
	restarted bool
	// lastSeen means that the first test is over, or does not apply.
	lastSeen bool
	// idleUntil is the end of the second test's range; 0 if it does not apply.
	idleUntil checkpoint.LSN
	ignored   map[uint32]bool // tables, by OID
}

// clockSlack is how far commit times may be out of WAL order. The server reads the clock before it writes the
// commit record.
const clockSlack = 100 * time.Millisecond

// resends is how a new stream compares with the one that delivered the same WAL.
type resends uint8

const (
	resendsLess resends = iota // it may lack transactions, because it has other publications
	resendsMore                // it may also have changes where the last one was idle
	resendsSame
)

// newHistory returns nil if the server resends nothing that can be tested.
func newHistory(cp checkpoint.Checkpoint, slot checkpoint.LSN, r resends, serverStart time.Time) *history {
	p := cp.Position
	h := &history{last: p, same: r == resendsSame, lastSeen: p.CommitTime.IsZero() || slot > p.CommitLSN}
	h.restarted = serverStart.After(p.CommitTime)
	if r != resendsMore && max(slot, p.CommitLSN+1) < p.LSN {
		h.idleUntil = p.LSN
	}
	if h.lastSeen && h.idleUntil == 0 {
		return nil
	}
	h.ignored = map[uint32]bool{}
	for _, m := range cp.Members { // a renamed table has several
		read := cp.Tables[m.OID]
		unread := read.State == checkpoint.TableWaiting && read.Request == nil && !m.Outbox
		ignored, seen := h.ignored[m.OID]
		underOtherNames := ignored || !seen
		underThisName := checkpoint.HasLeft(m) || unread
		h.ignored[m.OID] = underOtherNames && underThisName
	}
	return h
}

// compareStreams compares a new stream with the last one. It may have more if source.publication was changed, or if
// the last walsender may have skipped a table that is still to be read.
func compareStreams(f replication.Facts, subscribed subscription) resends {
	used := f.Checkpoint.Publications
	if len(used) > 0 && used[0].Name != f.Publication {
		return resendsMore
	}
	for _, table := range f.Checkpoint.Tables {
		if table.State == checkpoint.TableWaiting && f.Database.KeepsUnpublished() {
			return resendsMore
		}
	}
	at := f.Checkpoint.Position
	for _, p := range used {
		wasUsed := p.Name == f.Publication || p.Horizon > 0 && p.Horizon < at.LSN
		if wasUsed && (!subscribed.has(p.Name) || p.Horizon > at.CommitLSN) {
			return resendsLess
		}
	}
	return resendsSame
}

// begins checks the start of a source transaction. done reports that the verification is complete.
func (h *history) begins(txn *replication.Transaction) (done bool, err error) {
	switch {
	case txn.CommitLSN < h.last.CommitLSN:
		h.skipped = true
		if h.later.CommitLSN == 0 && !h.lastSeen && txn.CommitTime.Sub(h.last.CommitTime) > clockSlack {
			h.later = *txn
		}
		return false, nil
	case txn.CommitLSN > h.last.CommitLSN:
		if err := h.passed(); err != nil || txn.CommitLSN >= h.idleUntil {
			return true, err
		}
		return false, nil // its changes decide
	case !h.lastSeen && !txn.CommitTime.Equal(h.last.CommitTime):
		return true, h.refusal(fmt.Sprintf("the server's transaction at that LSN was committed at %s",
			txn.CommitTime.UTC().Format(time.RFC3339Nano)))
	}
	h.lastSeen = true
	return h.idleUntil == 0, nil
}

// changes checks a change of the transaction that has begun.
func (h *history) changes(c *replication.Change) error {
	if c.Txn == nil || c.Txn.CommitLSN <= h.last.CommitLSN || c.Relation != nil && h.ignored[c.Relation.OID] {
		return nil
	}
	return h.refuseUndelivered(c.Txn)
}

// reached checks an LSN up to which the server has sent everything.
func (h *history) reached(lsn checkpoint.LSN) (done bool, err error) {
	if lsn <= h.last.CommitLSN {
		return false, nil
	}
	return lsn >= h.idleUntil, h.passed()
}

// passed is called once the stream is past the last delivered transaction. If this stream may lack its
// publication, only a later commit time proves a restore. Otherwise its absence needs one more sign, because a
// walsender may also leave out a transaction that was open while its table joined or left the publication.
func (h *history) passed() error {
	switch {
	case h.lastSeen:
		return nil
	case h.same && h.skipped:
		return h.refusal("the server has no transaction at that LSN, but has others before it")
	case h.same && h.restarted:
		return h.refusal("the server has restarted since, and has no transaction at that LSN")
	case h.later.CommitLSN == 0:
		return nil
	}
	return h.refusal(fmt.Sprintf("the server has no transaction at that LSN, "+
		"but one with commit LSN %s that was committed later, at %s",
		h.later.CommitLSN, h.later.CommitTime.UTC().Format(time.RFC3339Nano)))
}

// restoredError ends the loop if the last delivered transaction is not in the WAL. See explainRestore.
type restoredError struct {
	last  checkpoint.Position
	found string
}

func (e *restoredError) Error() string {
	return fmt.Sprintf("the WAL below the checkpoint is not what was delivered: "+
		"the last delivered transaction has commit LSN %s and was committed at %s; %s",
		e.last.CommitLSN, e.last.CommitTime.UTC().Format(time.RFC3339Nano), e.found)
}

// Unwrap makes it a refusal.
func (e *restoredError) Unwrap() error { return &checkpoint.Refusal{What: e.Error()} }

func (e *restoredError) refusal(resume checkpoint.LSN) error {
	return advise.With(&checkpoint.Refusal{
		What: e.Error(),
		Risk: fmt.Sprintf("the database was restored to an older state (from a volume or VM snapshot): "+
			"new commits below %s would be mistaken for delivered ones, "+
			"and Kafka has changes that the database does not have", e.last.LSN),
	},
		"resume after the last transaction that both have: "+advise.SetLSN(resume.String()),
		"then list the differences, and add --repair to send them: "+problem.Run("walrelay verify -c FILE"),
		"if that leaves any, walrelay snapshot -c FILE --table T --replace empties and refills the consumers' "+
			"copies")
}

func (h *history) refusal(found string) error { return &restoredError{h.last, found} }

// refuseUndelivered refuses the first transaction in the range where the stream was idle.
func (h *history) refuseUndelivered(txn *replication.Transaction) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the WAL below the checkpoint is not what was delivered: the server has a transaction "+
			"with commit LSN %s, committed at %s, where it had none before",
			txn.CommitLSN, txn.CommitTime.UTC().Format(time.RFC3339Nano)),
		Risk: fmt.Sprintf("the database was restored to an older state (from a volume or VM snapshot): "+
			"new commits below %s would be mistaken for delivered ones", h.last.LSN),
	}, "resume with that transaction, so no transaction is skipped or repeated: "+advise.SetLSN(txn.CommitLSN.String()))
}
