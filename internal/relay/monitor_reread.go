package relay

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/replication"
)

// rereadWatch is the state of watchReread. A new walsender reads from the slot's restart_lsn, which an open transaction
// holds back, and sends nothing until it has reached the position.
type rereadWatch struct {
	onStandby bool           // which does not show the primary's transactions
	from      checkpoint.LSN // the slot's restart_lsn at first, because it can advance meanwhile
	bound     checkpoint.XID // later transactions are not the cause
}

// watchReread puts the walsender's progress, and the transaction that has probably caused its work, into the status.
func (m *monitor) watchReread(ctx context.Context, conn *replication.Conn, wal replication.WAL) error {
	w, at, until := &m.reread, checkpoint.LSN(m.status.rereadAt.Load()), m.status.committedLSN()
	if at == 0 || at >= until {
		m.status.setRereading()
		return nil
	}
	isFirst := w.from == 0
	if isFirst {
		w.from = min(wal.End-checkpoint.LSN(wal.Retained), at)
	}
	oldest, err := w.oldestTransaction(ctx, conn)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("PostgreSQL to read its WAL again: %s of %s are done",
		wording.Bytes(int64(at-w.from)), wording.Bytes(int64(until-w.from)))
	if oldest != nil {
		text += "; the oldest open transaction is " + oldest.String()
	}
	if isFirst {
		m.log.Info().Str("waiting_for", text).Msg("new changes wait until the walsender has reached the position")
	}
	m.status.setRereading(text)
	return nil
}

// oldestTransaction returns the oldest one that has been open since the first call, or nil if it can see none.
func (w *rereadWatch) oldestTransaction(
	ctx context.Context, conn *replication.Conn,
) (_ *replication.RunningTransaction, err error) {
	if w.onStandby {
		return nil, nil
	}
	if w.bound == 0 {
		if w.bound, err = replication.RunningBound(ctx, conn); err != nil {
			return nil, err
		}
	}
	return pastwal.OldestTransaction(ctx, conn, w.bound)
}

func (b *statusBoard) setRereadAt(lsn checkpoint.LSN) { b.rereadAt.Store(uint64(lsn)) }

func (b *statusBoard) setRereading(text ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.rereading = text
}
