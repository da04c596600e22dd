package recovery

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func skipped(r SetResult) string {
	if r.Changes < 0 {
		return "The transactions in between, which PostgreSQL cannot decode,"
	}
	return fmt.Sprintf("%d transactions with %d changes", r.Transactions, r.Changes)
}

// countSkipped counts the skipped transactions and changes. It returns the last transaction end at or before to, or
// last if there is none. If the server cannot decode the WAL, it returns to and the counts are unknown.
func (s *session) countSkipped(
	ctx context.Context, stream *replication.Stream, last, to checkpoint.LSN, r *SetResult,
) (checkpoint.LSN, error) {
	at := s.Live.Position
	var changes int64
	var cursor replication.CutCursor
	for {
		ev, err := stream.Next(ctx)
		switch {
		case replication.DecodingFailed(err):
			r.Transactions, r.Changes = unknownCount, unknownCount
			return to, nil
		case err != nil:
			return 0, err
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= to,
			ev.Kind == replication.KindProgress && ev.LSN >= to:
			return last, nil
		case ev.Kind == replication.KindBegin:
			changes, cursor = 0, replication.NewCutCursor(ev.Txn, at)
		case ev.Kind == replication.KindChange && ev.Change.Txn == nil:
			if ev.Change.LSN > to {
				return last, nil
			}
			if !at.HasMessage(ev.Change.LSN) {
				r.Changes++
				last = ev.Change.LSN
			}
		case ev.Kind == replication.KindChange:
			if !cursor.Locate(ev.Change) {
				changes++
			}
		case ev.Kind == replication.KindCommit && ev.Txn.EndLSN <= to && !at.HasTransaction(ev.Txn.CommitLSN):
			r.Transactions++
			r.Changes += changes
			last = ev.Txn.EndLSN
		}
	}
}

// countFromAnchor is countSkipped for WAL that only the anchor slot still has.
func (s *session) countFromAnchor(ctx context.Context, to checkpoint.LSN, r *SetResult) (checkpoint.LSN, error) {
	from := max(s.Oldest, s.Live.Position.LSN)
	s.selectOrDefault(from)
	stream, err := s.Open(ctx, from)
	if err != nil {
		return 0, err
	}
	defer stream.Abort()
	return s.countSkipped(ctx, stream, from, to, r)
}
