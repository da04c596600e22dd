package verify

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	// caughtUpPoll is the interval between checkpoint reads.
	caughtUpPoll = 200 * time.Millisecond
	// inactiveTimeout is how long the slot may be inactive before the connector counts as stopped. A restart or
	// takeover is faster.
	inactiveTimeout = 5 * time.Second
	// peekLimit and peekTimeout bound the peek at a stopped connector's slot.
	peekLimit   = 10000
	peekTimeout = "30s"
)

// stoppedError is the refusal for a connector that does not hold its slot, and has not delivered everything.
type stoppedError struct {
	refusal *checkpoint.Refusal
	backlog string // what is not delivered
}

func (e *stoppedError) Error() string { return e.refusal.Error() }
func (e *stoppedError) Unwrap() error { return e.refusal }

// slotWatch is what the workers of a run know about a connector that may be stopped. They use the slot one at a time,
// because a peek holds it: another worker's peek would fail, and the slot would look like a running connector's.
type slotWatch struct {
	mu            sync.Mutex
	inactiveSince time.Time      // when the slot was found inactive, or zero
	delivered     checkpoint.LSN // the stopped connector has nothing left to deliver up to here
	// restarts means that a restart may be under way: the slot was active, or it has something to deliver.
	restarts bool
	// onlyReports means that the caller does not refuse a backlog, so a backlog is no reason to wait.
	onlyReports bool
}

// slotReader asks the server about the connector's slot.
type slotReader interface {
	running(ctx context.Context) (bool, error)
	firstPendingCommit(ctx context.Context, at checkpoint.Position, lsn checkpoint.LSN) (checkpoint.LSN, error)
}

// waitCaughtUp waits until everything that ends at or before lsn is in the topics.
func (v *run) waitCaughtUp(ctx context.Context, lsn checkpoint.LSN) (checkpoint.Checkpoint, error) {
	deadline := time.Now().Add(v.o.Timeout)
	for polls := 0; ; polls++ {
		cp, err := v.checkpoint(ctx)
		if err != nil || cp.Position.LSN >= lsn {
			return cp, err
		}
		switch done, err := v.slot.stoppedAndDelivered(ctx, v, cp.Position, lsn); {
		case err != nil:
			return cp, v.explainWait(ctx, err)
		case done:
			if v.peekedTo < lsn { // the connector may have stopped only after cp
				v.known, v.peekedTo = nil, lsn
			}
			return v.checkpoint(ctx)
		}
		if time.Now().After(deadline) {
			return cp, v.explainWait(ctx, &checkpoint.Refusal{
				What: fmt.Sprintf("the connector is behind: after %s its checkpoint is at %s, the database was at %s",
					v.o.Timeout, cp.Position, lsn),
				Risk:   "undelivered changes would be reported as differences",
				Remedy: "wait until it has caught up (walrelay status, /status), or wait longer with --timeout",
			})
		}
		if polls == 1 { // a busy server has flushed lsn during the first pause
			if err := v.causeFlush(ctx, lsn); err != nil {
				v.o.Logger.Debug().Err(err).Msg("waiting for the server to flush its WAL")
			}
		}
		if err := v.pause(ctx); err != nil {
			return cp, err
		}
	}
}

// causeFlush commits an empty transaction if the WAL is not flushed up to lsn. Even a read can write WAL, by pruning a
// page. The stream cannot pass that WAL, and without a commit an idle server takes up to 25 s to flush it.
func (v *run) causeFlush(ctx context.Context, lsn checkpoint.LSN) error {
	if v.o.forConnector || v.o.Simulated != nil { // nobody waits for an audit
		return nil
	}
	conn, err := v.o.ConnectPrimary(ctx) // v.conn may be in use for the table's side
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // best effort
	if flushed, err := flushedBefore(ctx, conn, lsn); err != nil || flushed == lsn {
		return err
	}
	_, err = replication.OpenHorizon(ctx, conn)
	return err
}

// stoppedAndDelivered reports whether the connector is stopped, and has nothing to deliver between at and lsn. It
// refuses if a stopped connector has. A peek proves the first at once. But it holds the slot, and a refusal would be
// premature while the connector starts, so that is waited for.
func (w *slotWatch) stoppedAndDelivered(
	ctx context.Context, slot slotReader, at checkpoint.Position, lsn checkpoint.LSN,
) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.delivered >= lsn {
		return true, nil
	}
	stopped, err := w.stoppedLocked(ctx, slot)
	if mayReturn := w.restarts && !stopped; err != nil || mayReturn {
		return false, err
	}
	pending, err := slot.firstPendingCommit(ctx, at, lsn)
	switch {
	case replication.HasCode(err, replication.CodeObjectInUse):
		return false, nil // the connector has just started, or another verify peeks
	case err != nil:
		return false, err
	case pending != 0 && !stopped && !w.onlyReports:
		w.restarts = true
		return false, nil
	case pending != 0:
		backlog := fmt.Sprintf("the transaction that committed at %s is not in Kafka: its checkpoint is at %s, "+
			"the database at %s", pending, at, lsn)
		return false, &stoppedError{backlog: backlog, refusal: &checkpoint.Refusal{
			What:   "the connector is not running, and " + backlog,
			Risk:   "undelivered changes would be reported as differences",
			Remedy: "start walrelay run and verify while it runs, or run walrelay run --until-caught-up first",
		}}
	}
	w.delivered = lsn
	return true, nil
}

// stopped reports whether the connector is stopped, and not merely between two sessions.
func (w *slotWatch) stopped(ctx context.Context, slot slotReader) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stoppedLocked(ctx, slot)
}

func (w *slotWatch) stoppedLocked(ctx context.Context, slot slotReader) (bool, error) {
	active, err := slot.running(ctx)
	switch {
	case err != nil:
		return false, err
	case active:
		w.inactiveSince, w.restarts = time.Time{}, true
		return false, nil
	case w.inactiveSince.IsZero():
		w.inactiveSince = time.Now()
	}
	return time.Since(w.inactiveSince) >= inactiveTimeout, nil
}

// running reports whether the slot has a consumer.
func (v *run) running(ctx context.Context) (active bool, err error) {
	if v.o.forConnector || v.o.Simulated != nil {
		return true, nil
	}
	conn, err := v.o.Connect(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // best effort
	slot, found, err := replication.ReadSlot(ctx, conn, v.o.Slot)
	if err != nil || found && slot.Invalidation == "" {
		return slot.Active, err
	}
	what := "does not exist"
	if found {
		what = "is lost (" + slot.Invalidation + ")"
	}
	return false, &checkpoint.Refusal{
		What:   fmt.Sprintf("slot %q %s", v.o.Slot, what),
		Risk:   "changes since the checkpoint are not in Kafka and would be reported as differences",
		Remedy: "see docs/runbook.md#the-slot-is-missing-lost-or-ahead; walrelay run prints the recovery options",
	}
}

// firstPendingCommit returns the first commit in the slot, up to lsn, that the position does not include, or 0 if
// there is none. It does not advance the slot.
func (v *run) firstPendingCommit(
	ctx context.Context, at checkpoint.Position, lsn checkpoint.LSN,
) (first checkpoint.LSN, err error) {
	conn, err := v.o.Connect(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // best effort
	if _, err := conn.Exec(ctx, "SET statement_timeout = '"+peekTimeout+"'"); err != nil {
		return 0, fmt.Errorf("peek at changes after the checkpoint: %w", err)
	}
	var names []string
	for _, name := range v.names {
		names = append(names, pgx.Identifier{name}.Sanitize())
	}
	rows, _ := conn.Query(ctx, `SELECT data FROM pg_catalog.pg_logical_slot_peek_binary_changes(
		$1, $2::text::pg_catalog.pg_lsn, $3, 'proto_version', '1', 'publication_names', $4, 'messages', $5)`,
		v.o.Slot, lsn.String(), peekLimit, strings.Join(names, ","),
		strconv.FormatBool(len(v.o.Messages) > 0)) // ForEachRow returns the error
	n := 0
	var commit checkpoint.LSN
	var data []byte
	_, err = pgx.ForEachRow(rows, []any{&data}, func() error {
		n++
		const begin = 'B' // followed by the commit LSN
		switch {
		case len(data) >= 9 && data[0] == begin:
			commit = checkpoint.LSN(binary.BigEndian.Uint64(data[1:]))
		case v.isChange(data):
			if first == 0 && !at.HasTransaction(commit) {
				first = commit
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return 0, fmt.Errorf("peek at changes after the checkpoint: %w",
			replication.SlotPrivilegeError(conn.Config().User, err))
	case first == 0 && n >= peekLimit:
		return commit, nil // there may be more
	}
	return first, nil
}

// isChange reports whether a pgoutput message is a change of a table, or an event in a transactional message.
func (v *run) isChange(data []byte) bool {
	const prefixAt = 10 // after the type, the flags and the LSN
	if len(data) > prefixAt && data[0] == 'M' && data[1] == 1 {
		prefix, _, _ := bytes.Cut(data[prefixAt:], []byte{0})
		return slices.Contains(v.o.Messages, string(prefix))
	}
	return len(data) > 0 && strings.IndexByte("IUDT", data[0]) >= 0
}

// errRetry means that the current pass must be repeated. errAltered means that the table must start over with the
// first pass.
var (
	errRetry   = errors.New("the table was re-read or altered concurrently")
	errAltered = fmt.Errorf("columns changed: %w", errRetry)
	// errShortened is errRetry because retention has overtaken the pass.
	errShortened = fmt.Errorf("records expired: %w", errRetry)
)
