package pastwal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/replication"
)

// A new walsender reads from the slot's restart_lsn, which a pass leaves at the backlog's start. It sends nothing
// before the confirmed LSN, but polls its socket after each WAL record, so it would take as long as the pass has saved.
// This file moves restart_lsn to the backlog's end. replication/DESIGN.md explains why that is safe.

const (
	// restartPointWait is how long a pass waits for the running transactions. Most end within milliseconds, but
	// the record after them may take wal_writer_delay (200 ms) to be flushed.
	restartPointWait = 300 * time.Millisecond
	// MoveTimeout bounds how long the server holds the slot for a host that has died. It is enough for maxPass, and
	// the server keeps the progress of a call that it cancels.
	MoveTimeout = 30 * time.Second
)

// logRestartPoint has the server write a record of running transactions. restart_lsn can only move to such a record,
// and the last one may be 15 s old, which can be the whole backlog.
//
// CHECKPOINT and pg_log_standby_snapshot need further rights. Creating a slot writes the record too, and writes another
// once the transactions of the first have ended. restart_lsn needs that second record to reach the first.
func (c *connection) logRestartPoint(ctx context.Context) error {
	// The statements share a transaction. 18.3 can crash if a slot's creation exceeds logical_decoding_work_mem.
	err := c.Exec(ctx, fmt.Sprintf(`SET LOCAL statement_timeout = %d; SET LOCAL logical_decoding_work_mem = '512MB';
SELECT pg_catalog.pg_drop_replication_slot(slot_name)
  FROM pg_catalog.pg_create_logical_replication_slot(%s, 'pgoutput', true)`,
		restartPointWait.Milliseconds(), replication.QuoteLiteral(c.slot()))).Close()
	if err != nil && !replication.HasCode(err, replication.CodeQueryCanceled) { // the server drops the slot at any error
		return fmt.Errorf("create a temporary slot: %w", err)
	}
	return nil
}

// MoveRestart moves the slot's restart_lsn past the backlog, if a pass has ended the last session. Its stream must be
// closed. A failure costs only time, as when a standby instance has taken the slot.
func (r *CatchUp) MoveRestart(ctx context.Context, sessionErr error) {
	s := r.passed
	r.passed = nil
	failed := sessionErr != nil && !errors.Is(sessionErr, ErrPassEnded) // the server may be unreachable
	if s == nil || failed {
		return
	}
	testhook.KillAt(testhook.BacklogClosed)
	began := time.Now()
	err := s.moveRestart(ctx)
	if err == nil {
		testhook.KillAt(testhook.RestartMoved)
		r.log.Debug().Dur("took_seconds", time.Since(began)).Msg("moved the slot's restart_lsn")
	} else if ctx.Err() == nil {
		r.log.Info().AnErr("cause", err).Msg("cannot move the slot's restart_lsn; the server reads the backlog again")
	}
}

// moveRestart peeks at the WAL that is confirmed already. A peek cannot change the confirmed LSN (invariant 1). Unlike
// pg_replication_slot_advance, it computes catalog_xmin as a walsender does, in every release.
func (s Source) moveRestart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	c, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := c.row(ctx, fmt.Sprintf("SET statement_timeout = %d", MoveTimeout.Milliseconds())); err != nil {
		return fmt.Errorf("set statement_timeout: %w", err)
	}
	// This frees the slot if the process ends. A server on Windows rejects the setting.
	_, err = c.row(ctx, "SET client_connection_check_interval = '50ms'")
	if err != nil && !replication.HasCode(err, replication.CodeInvalidParameterValue) {
		return fmt.Errorf("set client_connection_check_interval: %w", err)
	}
	_, err = c.row(ctx, `SELECT FROM pg_catalog.pg_logical_slot_peek_binary_changes($1,
  (SELECT confirmed_flush_lsn FROM pg_catalog.pg_replication_slots WHERE slot_name = $1),
  1, 'proto_version', '1', 'publication_names', $2)`, s.Slot, s.publicationNames())
	if err != nil {
		return fmt.Errorf("read slot %s up to its confirmed LSN: %w", s.Slot, err)
	}
	return nil
}
