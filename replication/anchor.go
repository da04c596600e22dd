package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// AnchorSuffix is appended to a slot's name to form the name of its anchor slot.
const AnchorSuffix = "_anchor"

// AnchorName returns the name of a slot's anchor slot. It trails the main slot, so that the WAL between the two can
// be read again.
func AnchorName(slot string) string { return slot + AnchorSuffix }

// replayInfix is part of the names of the temporary slots that replays use.
const replayInfix = "_replay_"

// ReplaySlot returns the name of a replay's temporary slot. unique is 8 characters that are valid in a slot name.
func ReplaySlot(slot, unique string) string { return replaySlotPrefix(slot) + unique }

// replaySlotPrefix returns the prefix of the names of a connector's replay slots. Two connectors with long, similar
// slot names may share it. They then hold back each other's anchor slots during a replay, which is harmless.
func replaySlotPrefix(slot string) string {
	const maxLen = 63 - len(replayInfix) - 8
	return slot[:min(len(slot), maxLen)] + replayInfix
}

// CopySlot copies a logical slot, which may be in use. The copy can read the same changes. CopySlot reads no WAL.
// The copy is never failover-enabled.
func CopySlot(ctx context.Context, conn *pgx.Conn, from, to string) (confirmed checkpoint.LSN, err error) {
	for range copyAttempts {
		err = conn.QueryRow(ctx, "SELECT lsn::text FROM pg_catalog.pg_copy_logical_replication_slot($1, $2, false)",
			from, to).Scan(scanLSN(&confirmed))
		if !HasCode(err, CodeObjectNotReady) {
			break // retry only if the slot advanced during the copy
		}
	}
	if err != nil {
		return 0, copyFailure(from, to, err)
	}
	return confirmed, nil
}

// copyAttempts limits the attempts to copy a slot that keeps advancing.
const copyAttempts = 5

func copyFailure(from, to string, err error) error {
	if HasCode(err, CodeConfigurationLimit) || HasCode(err, CodeInsufficientPrivilege) {
		return createFailure(to, "our role", err)
	}
	return fmt.Errorf("copy slot %s to %s: %w", from, to, err)
}

// SetFailover enables failover for a slot. This needs PostgreSQL 17 or later and a walsender connection.
func SetFailover(ctx context.Context, cfg *pgconn.Config, slot string) error {
	conn, err := ConnectReplication(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := conn.Exec(ctx, "ALTER_REPLICATION_SLOT "+quote(slot)+" (FAILOVER true)").ReadAll(); err != nil {
		return fmt.Errorf("make slot %s failover-enabled: %w", slot, err)
	}
	return nil
}

// AdvanceSlot advances an inactive slot to lsn, which must be the end of a record. The server reads the WAL in
// between without decoding its rows.
func AdvanceSlot(ctx context.Context, conn *pgx.Conn, name string, lsn checkpoint.LSN) error {
	if _, err := conn.Exec(ctx, "SELECT pg_catalog.pg_replication_slot_advance($1, $2::text::pg_catalog.pg_lsn)", name,
		lsn.String()); err != nil {
		return fmt.Errorf("advance slot %s to %s: %w", name, lsn, err)
	}
	return nil
}

// ReplayFloor returns the position of the slowest running replay, or 0 if none is running.
func ReplayFloor(ctx context.Context, conn *pgx.Conn, slot string) (floor checkpoint.LSN, err error) {
	err = postgres.QueryRow(ctx, conn, `SELECT coalesce(min(confirmed_flush_lsn), '0/0')::text
  FROM pg_catalog.pg_replication_slots
 WHERE temporary AND active AND starts_with(slot_name::text, $1)`, replaySlotPrefix(slot)).Scan(scanLSN(&floor))
	if err != nil {
		return 0, fmt.Errorf("find running replays: %w", err)
	}
	return floor, nil
}

// WALRetention holds the server's WAL position and its limits on the WAL that slots retain.
type WALRetention struct {
	Now         time.Time
	WALEnd      checkpoint.LSN
	MaxKeep     int64         // max_slot_wal_keep_size in bytes; negative: no limit
	IdleTimeout time.Duration // idle_replication_slot_timeout; 0: none
}

// ReadWALRetention queries the server. It is cheap enough to call every few seconds.
func ReadWALRetention(ctx context.Context, conn *pgx.Conn) (r WALRetention, err error) {
	var idle float64
	err = postgres.QueryRow(ctx, conn, `
SELECT clock_timestamp(),
       (CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE `+catalogsql.WALFlushed+` END)::text,
       pg_catalog.pg_size_bytes(pg_catalog.current_setting('max_slot_wal_keep_size')),
       coalesce(extract(epoch FROM current_setting('idle_replication_slot_timeout', true)::interval), 0)::float8`).
		Scan(&r.Now, scanLSN(&r.WALEnd), &r.MaxKeep, &idle)
	if err != nil {
		return r, fmt.Errorf("read WAL retention settings: %w", err)
	}
	r.IdleTimeout = time.Duration(idle * float64(time.Second))
	return r, nil
}

// OpenHold opens a connection, creates a temporary copy of the slot source and returns its confirmed LSN. The WAL
// from there on is retained while the stream is open, whatever happens to source. Call Start to stream from the
// copy.
func OpenHold(
	ctx context.Context, cfg *pgconn.Config, source, name string,
) (s *Stream, confirmed checkpoint.LSN, err error) {
	if s, err = Open(ctx, cfg); err != nil {
		return nil, 0, err
	}
	if confirmed, err = s.copySlot(ctx, source, name); err != nil {
		s.Abort()
		return nil, 0, err
	}
	return s, confirmed, nil
}

// OpenCopy streams from a temporary copy of the slot source. The copy is named o.Slot and is dropped with the
// stream. The source is neither advanced nor acquired.
//
// The stream starts at o.From if set, otherwise at the source's confirmed LSN, which is returned. The server
// silently moves an earlier start up to that LSN, so a caller that needs earlier changes must compare the two.
func OpenCopy(
	ctx context.Context, cfg *pgconn.Config, source string, o StreamOptions,
) (s *Stream, confirmed checkpoint.LSN, err error) {
	if s, confirmed, err = OpenHold(ctx, cfg, source, o.Slot); err != nil {
		return nil, 0, err
	}
	if err = s.Start(ctx, o); err != nil {
		s.Abort()
		return nil, 0, err
	}
	return s, confirmed, nil
}

// copySlot creates a temporary copy of a slot on the stream's connection.
func (s *Stream) copySlot(ctx context.Context, from, to string) (checkpoint.LSN, error) {
	query := "SELECT lsn FROM pg_catalog.pg_copy_logical_replication_slot(" + QuoteLiteral(from) + ", " +
		QuoteLiteral(to) + ", true)"
	var err error
	for range copyAttempts {
		var results []*pgconn.Result
		if results, err = s.conn.Exec(ctx, query).ReadAll(); err == nil {
			if len(results) != 1 || len(results[0].Rows) != 1 {
				return 0, fmt.Errorf("copy slot %s: the server returned no row", from)
			}
			return checkpoint.ParseLSN(string(results[0].Rows[0][0]))
		}
		if !HasCode(err, CodeObjectNotReady) {
			break
		}
	}
	return 0, copyFailure(from, to, err)
}

// ErrNoCommit means that FirstCommit found no transaction.
var ErrNoCommit = errors.New("no transaction was committed in this range")

// FirstCommit returns the first source transaction that a copy of the slot source sends from o.From on. It returns
// ErrNoCommit if none ends at or before until.
func FirstCommit(
	ctx context.Context, cfg *pgconn.Config, source string, o StreamOptions, until checkpoint.LSN,
) (Transaction, error) {
	s, _, err := OpenCopy(ctx, cfg, source, o)
	if err != nil {
		return Transaction{}, err
	}
	defer s.Abort()
	for {
		ev, err := s.Next(ctx)
		switch {
		case err != nil:
			return Transaction{}, err
		case ev.Kind == KindBegin && ev.Txn.CommitLSN < until:
			return *ev.Txn, nil
		case ev.Kind == KindBegin, ev.Kind == KindProgress && ev.LSN >= until:
			return Transaction{}, ErrNoCommit
		}
	}
}
