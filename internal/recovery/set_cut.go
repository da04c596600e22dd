package recovery

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// moveInto moves forwards to a position inside a transaction. That resumes after records whose checkpoints Kafka has
// lost, if they end in a cut transaction.
func (s *session) moveInto(
	ctx context.Context, o SetOptions, slot replication.Slot, stream *replication.Stream, m movement,
) (SetResult, error) {
	at := s.Live.Position
	r := SetResult{From: at.LSN.String(), SystemID: s.DB.SystemID, Direction: "forwards"}
	refusal := &checkpoint.Refusal{
		What: fmt.Sprintf("change %d of a transaction with commit LSN %s is not ahead of the checkpoint at %s and "+
			"the slot", o.Changes, o.LSN, at),
		Remedy: "give --lsn as the error of walrelay run printed it, or without a number of changes",
	}
	if m.replace || o.LSN >= s.DB.WALEnd || at.HasTransaction(o.LSN) || o.Changes < at.Skip(o.LSN) {
		return r, refusal
	}
	var err error
	if m.to, err = s.countSkipped(ctx, stream, max(at.LSN, slot.ConfirmedFlush), o.LSN, &r); err != nil {
		return r, err
	}
	txn, open := stream.Txn() // not yet, if a keepalive with the commit LSN came first
	for passed := false; !open && !passed; txn, open = stream.Txn() {
		ev, err := stream.Next(ctx)
		if err != nil {
			return r, err
		}
		passed = ev.LSN > o.LSN
	}
	if !open || txn.CommitLSN != o.LSN {
		return r, refusal
	}
	cut := checkpoint.Cut{CommitLSN: o.LSN, Changes: o.Changes}
	m.into = &checkpoint.Position{LSN: m.to, CommitLSN: o.LSN, CommitTime: txn.CommitTime, Cut: cut}
	m.resend, r.To = s.unmarked(), m.to.String()
	if err := o.Confirm(s.consequences(m, r, slot.ConfirmedFlush) + fmt.Sprintf(
		" The first %d changes of the transaction with commit LSN %s are skipped too.", o.Changes, o.LSN)); err != nil {
		return r, err
	}
	return r, s.applySet(ctx, o, m)
}
