package pastwal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// EndBefore reads the WAL starting at from. It returns the last end of a transaction or message at or before lsn,
// and the commit time of the last such transaction. If at is set, only transactions committed by then count. If
// there is none, it returns from and the zero time.
func (s *Reader) EndBefore(
	ctx context.Context, from, lsn checkpoint.LSN, at time.Time,
) (checkpoint.LSN, time.Time, error) {
	stream, err := s.Open(ctx, from)
	if err != nil {
		return 0, time.Time{}, err
	}
	defer stream.Abort()
	return s.LastEnd(ctx, stream, from, lsn, at)
}

// LastEnd is EndBefore on a stream that begins at last.
func (s *Reader) LastEnd(
	ctx context.Context, stream *replication.Stream, last, lsn checkpoint.LSN, at time.Time,
) (end checkpoint.LSN, committed time.Time, err error) {
	for {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return 0, committed, err
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= lsn,
			ev.Kind == replication.KindProgress && ev.LSN >= lsn:
			return last, committed, nil
		case ev.Kind == replication.KindCommit && ev.Txn.EndLSN <= lsn && (at.IsZero() || !ev.Txn.CommitTime.After(at)):
			last, committed = max(last, ev.Txn.EndLSN), ev.Txn.CommitTime
		case ev.Kind == replication.KindChange && ev.Change.Txn == nil && at.IsZero():
			if ev.Change.LSN > lsn {
				return last, committed, nil
			}
			last = max(last, ev.Change.LSN)
		}
	}
}

// FirstAt returns the commit LSN of the first transaction, in commit order, that committed at or after at. If there
// is none, it returns the end of the WAL. reach is the oldest time available, or zero if unknown.
func (s *Reader) FirstAt(ctx context.Context, at time.Time) (lsn checkpoint.LSN, reach time.Time, err error) {
	stream, err := s.Open(ctx, s.Oldest)
	if err != nil {
		return 0, reach, err
	}
	defer stream.Abort()
	if a := s.Live.Anchor; a.LSN == s.Oldest {
		reach = a.At
	}
	end := s.DB.WALEnd
	for first := true; ; {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return 0, reach, err
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= end,
			ev.Kind == replication.KindProgress && ev.LSN >= end:
			return end, reach, nil
		case ev.Kind == replication.KindBegin:
			t := ev.Txn.CommitTime
			if first && (reach.IsZero() || t.Before(reach)) {
				reach = t
			}
			first = false
			if !t.Before(at) {
				return ev.Txn.CommitLSN, reach, nil
			}
		}
	}
}

// OldestTime returns the time from which all commits can be replayed. That is now if the anchor slot is in no
// checkpoint yet and nothing has committed since its creation.
func (s *Reader) OldestTime(ctx context.Context) (time.Time, error) {
	if a := s.Live.Anchor; a.LSN == s.Oldest {
		return a.At, nil
	}
	room, err := replication.ReadWALRetention(ctx, s.Conn)
	if err != nil {
		return time.Time{}, err
	}
	_, reach, err := s.FirstAt(ctx, time.Time{})
	if reach.IsZero() {
		reach = room.Now
	}
	return reach, err
}

// RefuseOld is the error for a start before the anchor slot.
func (s *Reader) RefuseOld(lsn checkpoint.LSN, reach time.Time) error {
	when := ""
	if !reach.IsZero() { // zero if the anchor slot advanced concurrently
		when = ", and the oldest time " + reach.UTC().Format(time.RFC3339Nano)
	}
	what := "the requested time is"
	if lsn > 0 {
		what = fmt.Sprintf("LSN %s is", lsn)
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("%s older than the WAL that the anchor slot retains: the oldest LSN available is %s%s",
			what, s.Oldest, when),
		Risk: "earlier changes are no longer in the WAL, and the server would skip them silently",
	}, slices.Concat(
		[]string{fmt.Sprintf("start at --from-lsn %s (for checkpoint set, --lsn)", s.Oldest), "older changes are in the topics"},
		s.WithoutWAL(),
		[]string{"raise replay.retain-wal and replay.retain-time to reach further back from now on"})...)
}

// WithoutWAL returns the steps that send the rows of the chosen tables, for a range that the WAL does not have.
func (s *Reader) WithoutWAL() (steps []string) {
	const rows, events = "for a table's current rows, run: ", "for the events whose rows an outbox still has, run: "
	outboxes := s.Spec.Publications.Outbox
	for _, table := range s.Chosen {
		if glob.Any(outboxes, table) {
			steps = append(steps, events+advise.RunReplayOutbox(table, "", false))
		} else {
			steps = append(steps, rows+problem.Run(advise.Resend(table)))
		}
	}
	if steps != nil {
		return steps
	}
	steps = []string{rows + problem.Run(advise.Resend("T"))}
	if len(outboxes) > 0 {
		steps = append(steps, events+advise.RunReplayOutbox("OUTBOX", "", false))
	}
	return steps
}

// oldestSQL selects the oldest transaction below an xid. One in any database holds a slot's restart_lsn back.
const oldestSQL = `
SELECT pid, gid, below, since, state, usename, datname
  FROM (SELECT pid, '' AS gid, backend_xid AS xid, xact_start AS since, coalesce(state, '') AS state,
               coalesce(usename::text, '') AS usename, coalesce(datname::text, '') AS datname
          FROM pg_catalog.pg_stat_activity
        UNION ALL
        SELECT 0, gid, transaction, prepared, 'prepared', owner::text, database::text
          FROM pg_catalog.pg_prepared_xacts) t,
       LATERAL (SELECT pg_catalog.age(xid) - pg_catalog.age($1::text::pg_catalog.xid) AS below) b
 WHERE below > 0 ORDER BY below DESC LIMIT 1`

// OldestTransaction returns the cluster's oldest open transaction below bound, or nil if the role can see none.
func OldestTransaction(
	ctx context.Context, conn *replication.Conn, bound checkpoint.XID,
) (*replication.RunningTransaction, error) {
	var t replication.RunningTransaction
	var below uint32
	var since pgtype.Timestamptz
	err := conn.QueryRow(ctx, oldestSQL, fmt.Sprint(uint32(bound))).
		Scan(&t.PID, &t.GID, &below, &since, &t.State, &t.User, &t.Database)
	switch {
	case errors.Is(err, pgx.ErrNoRows), replication.HasCode(err, replication.CodeInsufficientPrivilege):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("find the oldest open transaction: %w", err)
	}
	t.XID, t.Since = bound-checkpoint.XID(below), since.Time
	return &t, nil
}
