package replication

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Plugin is the output plugin that the slot must have.
const Plugin = "pgoutput"

const (
	// createGrace is how long slot creation may take before its blockers are queried. With no transaction running
	// it takes much less.
	createGrace = time.Second
	// createReport is the time between two reports of a wait.
	createReport = 5 * time.Second
	// cancelTimeout limits the wait for the server to abandon a slot after a cancel request. Then its backend is
	// terminated.
	cancelTimeout = 5 * time.Second
)

// Slot is a replication slot as pg_replication_slots shows it.
type Slot struct {
	Name           string
	Plugin         string // empty for a physical slot
	Type           string // "logical" or "physical"
	Database       string
	Temporary      bool
	Active         bool
	ActivePID      int32 // 0 when not active
	RestartLSN     checkpoint.LSN
	ConfirmedFlush checkpoint.LSN
	CatalogXmin    checkpoint.XID
	WALStatus      string // reserved, extended, unreserved, lost; empty if no WAL is reserved
	// SafeWALSize is how many bytes may still be written before the slot is in danger
	// of being lost; negative when past that, nil without max_slot_wal_keep_size.
	SafeWALSize *int64
	// Invalidation is why the slot is lost; empty while it is usable. Servers from 17
	// on give the reason (wal_removed, rows_removed, wal_level_insufficient,
	// idle_timeout); for older ones it is wal_removed or, in 16, rows_removed.
	Invalidation string
	TwoPhase     bool
	Failover     bool // 17 and later
	Synced       bool // 17 and later: on a standby, copied from the primary
}

// slotRow is pg_replication_slots as JSON: one query for servers that have between 16
// and 21 columns.
type slotRow struct {
	Name           string  `json:"slot_name"`
	Plugin         string  `json:"plugin"`
	Type           string  `json:"slot_type"`
	Database       string  `json:"database"`
	Temporary      bool    `json:"temporary"`
	Active         bool    `json:"active"`
	ActivePID      int32   `json:"active_pid"`
	CatalogXmin    *uint32 `json:"catalog_xmin,string"`
	RestartLSN     string  `json:"restart_lsn"`
	ConfirmedFlush string  `json:"confirmed_flush_lsn"`
	WALStatus      string  `json:"wal_status"`
	SafeWALSize    *int64  `json:"safe_wal_size"`
	TwoPhase       bool    `json:"two_phase"`
	Conflicting    bool    `json:"conflicting"`
	Invalidation   string  `json:"invalidation_reason"`
	Failover       bool    `json:"failover"`
	Synced         bool    `json:"synced"`
}

// ReadSlot reads a slot; found is false if there is none.
func ReadSlot(ctx context.Context, conn *pgx.Conn, name string) (s Slot, found bool, err error) {
	var row string
	var near checkpoint.XID
	err = postgres.QueryRow(ctx, conn, `SELECT to_jsonb(s)::text, pg_snapshot_xmax(pg_current_snapshot())::text
  FROM pg_catalog.pg_replication_slots s WHERE s.slot_name = $1`, name).Scan(&row, scanXID(&near))
	if errors.Is(err, pgx.ErrNoRows) {
		return Slot{}, false, nil
	}
	if err == nil {
		s, err = parseSlot([]byte(row), near)
	}
	if err != nil {
		return Slot{}, false, fmt.Errorf("read slot %s: %w", name, err)
	}
	return s, true, nil
}

func parseSlot(row []byte, near checkpoint.XID) (Slot, error) {
	var r slotRow
	if err := json.Unmarshal(row, &r); err != nil {
		return Slot{}, fmt.Errorf("parse pg_replication_slots: %w", err)
	}
	s := Slot{
		Name: r.Name, Plugin: r.Plugin, Type: r.Type, Database: r.Database, Temporary: r.Temporary,
		Active: r.Active, ActivePID: r.ActivePID, WALStatus: r.WALStatus, SafeWALSize: r.SafeWALSize,
		Invalidation: r.Invalidation, TwoPhase: r.TwoPhase, Failover: r.Failover, Synced: r.Synced,
	}
	switch {
	case s.Invalidation != "":
	case r.Conflicting:
		s.Invalidation = "rows_removed"
	case s.WALStatus == "lost":
		s.Invalidation = "wal_removed"
	}
	var err error
	if s.RestartLSN, err = checkpoint.ParseLSN(cmp.Or(r.RestartLSN, "0/0")); err != nil {
		return Slot{}, err
	}
	if s.ConfirmedFlush, err = checkpoint.ParseLSN(cmp.Or(r.ConfirmedFlush, "0/0")); err != nil {
		return Slot{}, err
	}
	if r.CatalogXmin != nil {
		s.CatalogXmin = widen(*r.CatalogXmin, near)
	}
	return s, nil
}

// NewSlot is the starting point of a slot that was just created.
type NewSlot struct {
	// LSN is the consistent point: every transaction that commits after it is decoded in
	// full.
	LSN checkpoint.LSN
	// Snapshot is the MVCC snapshot at that point, in the format of pg_current_snapshot(). Transactions visible in
	// it are not in the stream; all others are, once they commit. It lists every uncommitted transaction as
	// running, including aborted ones. It is empty if the server could not build it or the connection was lost.
	Snapshot string
}

// SlotRequest describes the slot to create.
type SlotRequest struct {
	Name     string
	Failover bool // enable failover; ignored before PostgreSQL 17
	// Report, if not nil, is called with the transactions that block the creation.
	Report func([]RunningTransaction)
	// Within, if not nil, is called in a transaction with the slot's exported snapshot, if there is one. It sees
	// exactly what the slot does not send. Its error does not fail the creation.
	Within func(context.Context, *pgx.Conn) error
	// Altered, if not nil, is called with the concurrently altered tables before the slot is recreated.
	Altered func(tables []string)
}

// CreateSlot creates the logical slot. The publications must already exist (see Sync).
//
// The server waits for all running transactions, in every database. Report is called with them after a second and
// then every few seconds. The callbacks run on the caller's goroutine. If tables are altered concurrently, the slot
// is recreated. After a few attempts CreateSlot returns an *AlteredError.
//
// When ctx ends, the query is cancelled on the server, which drops the unfinished slot. A slot that was completed
// at that moment is returned without an error, and a later start adopts it.
func CreateSlot(ctx context.Context, connect Connector, r SlotRequest) (NewSlot, error) {
	var altered []string
	for export, try := true, 0; try < createAttempts; try++ {
		slot, tables, err := createSlot(ctx, connect, r, export)
		switch {
		case export && HasCode(err, CodeSerializationFailure):
			// More transactions are between the snapshot's bounds than a snapshot can hold.
			export = false
			continue
		case err != nil || len(tables) == 0:
			return slot, err
		}
		if altered = tables; r.Altered != nil {
			r.Altered(tables)
		}
	}
	return NewSlot{}, &AlteredError{Slot: r.Name, Tables: altered}
}

// createSlot uses a walsender connection, because only that exports the snapshot. If tables were altered
// concurrently, it drops the slot and returns them.
func createSlot(
	ctx context.Context, connect Connector, o SlotRequest, export bool,
) (slot NewSlot, altered []string, err error) {
	var user string
	conn, err := connect(ctx, func(c *pgconn.Config) {
		c.RuntimeParams["replication"] = "database"
		user = c.User
	})
	if err != nil {
		if noReplicationRight(err) {
			return NewSlot{}, nil, refuseReplicationRight(user, err)
		}
		return NewSlot{}, nil, err
	}
	since, err := prepareCreation(ctx, conn)
	if err != nil {
		closeQuietly(ctx, conn)
		return NewSlot{}, nil, err
	}
	pid, query := conn.PgConn().PID(), createSQL(ServerMajor(conn.PgConn()), o.Name, o.Failover, export)
	// When a context is cancelled, pgx closes the socket. A waiting backend does not notice, and would leave an
	// orphaned slot. So the query has its own context and is stopped with a cancel request.
	queryCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	type result struct {
		lsn, exported string
		err           error
	}
	done := make(chan result, 1)
	go func() {
		var r result
		rows, err := TextRows(queryCtx, conn, query)
		switch {
		case err != nil:
			r.err = err
		case len(rows) != 1 || len(rows[0]) < 3:
			r.err = fmt.Errorf("the server answered with %d rows", len(rows))
		default:
			r.lsn, r.exported = string(rows[0][1]), string(rows[0][2])
		}
		done <- r
	}()
	var got result
	finished := watchCreation(ctx, connect, pid, o.Report, done, &got)
	if !finished {
		got = cancelCreation(ctx, connect, conn, pid, done)
	}
	stop()
	defer closeQuietly(ctx, conn) // the exported snapshot is valid until then
	if got.err != nil {
		if ctx.Err() != nil {
			return NewSlot{}, nil, fmt.Errorf("create slot %s: %w", o.Name, context.Cause(ctx))
		}
		return NewSlot{}, nil, createFailure(o.Name, user, got.err)
	}
	lsn, err := checkpoint.ParseLSN(got.lsn)
	if err != nil {
		return NewSlot{}, nil, fmt.Errorf("create slot %s: %w", o.Name, err)
	}
	slot = NewSlot{LSN: lsn}
	if got.exported != "" {
		// Ignore the error: the slot exists, and callers must be able to work without the snapshot anyway.
		slot.Snapshot, _ = importSnapshot(ctx, connect, got.exported, o.Within)
	}
	altered, err = dropAltered(ctx, connect, conn, o.Name, since)
	return slot, altered, err
}

// createSQL returns the walsender command. PostgreSQL 15 introduced the options in parentheses.
func createSQL(major int, name string, failover, export bool) string {
	query := "CREATE_REPLICATION_SLOT " + quote(name) + " LOGICAL " + Plugin
	switch {
	case major < 15 && export:
		return query + " EXPORT_SNAPSHOT"
	case major < 15:
		return query + " NOEXPORT_SNAPSHOT"
	case export:
		query += " (SNAPSHOT 'export'"
	default:
		query += " (SNAPSHOT 'nothing'"
	}
	if failover && major >= 17 {
		query += ", FAILOVER true"
	}
	return query + ")"
}

// importTimeout limits the queries on an exported snapshot. The server may be busy.
const importTimeout = 30 * time.Second

// importSnapshot returns the text of an exported snapshot, and calls within under that snapshot.
func importSnapshot(
	ctx context.Context, connect Connector, exported string, within func(context.Context, *pgx.Conn) error,
) (text string, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), importTimeout)
	defer cancel()
	conn, err := connect(ctx)
	if err != nil {
		return "", err
	}
	defer closeQuietly(ctx, conn) // also ends the transaction
	rows, err := TextResults(ctx, conn, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY",
		"SET TRANSACTION SNAPSHOT "+QuoteLiteral(exported), "SELECT pg_catalog.pg_current_snapshot()::text")
	if err != nil {
		return "", err
	}
	text = string(rows[2][0][0])
	if within != nil {
		_ = within(ctx, conn) // the callback handles its own error
	}
	return text, nil
}

// watchCreation waits for the result and reports what the server waits for; false
// when ctx ended first.
func watchCreation[R any](
	ctx context.Context, connect Connector, pid uint32, report func([]RunningTransaction), done <-chan R, got *R,
) bool {
	timer := time.NewTimer(createGrace)
	defer timer.Stop()
	var watch *pgx.Conn
	defer func() {
		if watch != nil {
			closeQuietly(ctx, watch)
		}
	}()
	for {
		select {
		case *got = <-done:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
		timer.Reset(createReport)
		// The report is only informational, so errors do not stop the creation. The next round retries.
		if watch == nil || watch.IsClosed() {
			watch, _ = connect(ctx)
		}
		if watch == nil {
			continue
		}
		if list, err := running(ctx, watch, pid); err == nil && len(list) > 0 && report != nil {
			report(list)
		}
	}
}

// cancelCreation cancels the creation on the server and waits for it to end. If the cancel request is lost, it
// terminates the backend.
func cancelCreation[R any](ctx context.Context, connect Connector, conn *pgx.Conn, pid uint32, done <-chan R) R {
	ctx = context.WithoutCancel(ctx)
	budget, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()
	_ = conn.PgConn().CancelRequest(budget) // when lost, the terminate below takes over
	select {
	case r := <-done:
		return r
	case <-budget.Done():
	}
	last, cancelLast := context.WithTimeout(ctx, cancelTimeout)
	defer cancelLast()
	if killer, err := connect(last); err == nil {
		_, _ = killer.Exec(last, "SELECT pg_catalog.pg_terminate_backend($1)", int32(pid))
		closeQuietly(last, killer)
	}
	select {
	case r := <-done:
		return r
	case <-last.Done():
	}
	// The server cannot be reached. Closing the socket is all that is left; the query
	// returns with that error.
	_ = conn.PgConn().Conn().Close()
	return <-done
}

// closeQuietly closes a connection whose work is done, so an error no longer matters.
func closeQuietly(ctx context.Context, conn interface{ Close(context.Context) error }) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = conn.Close(ctx)
}

// createFailure converts known server errors into refusals.
func createFailure(name, role string, err error) error {
	switch {
	case HasCode(err, CodeConfigurationLimit):
		return &checkpoint.Refusal{
			What: fmt.Sprintf("no replication slot is free for %q", name),
			Remedy: "raise max_replication_slots (needs a restart of PostgreSQL), or drop an unused slot: " +
				"SELECT slot_name, active FROM pg_replication_slots",
			Err: err,
		}
	case HasCode(err, CodeInsufficientPrivilege):
		return SlotPrivilegeError(role, err)
	case HasCode(err, CodeObjectNotReady):
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("the server cannot create the logical slot %q", name),
			Remedy: "ALTER SYSTEM SET wal_level = logical, then restart PostgreSQL",
			Err:    err,
		}
	}
	return fmt.Errorf("create slot %s: %w", name, err)
}

// DropSlot drops an inactive slot, which releases its WAL. A missing slot is not an error.
func DropSlot(ctx context.Context, conn *pgx.Conn, name string) error {
	_, err := conn.Exec(ctx, `SELECT pg_catalog.pg_drop_replication_slot(slot_name)
  FROM pg_catalog.pg_replication_slots WHERE slot_name = $1`, name)
	if err != nil && !HasCode(err, CodeUndefinedObject) {
		return fmt.Errorf("drop slot %s: %w", name, err)
	}
	return nil
}

// DropPublications drops publications. A missing one is not an error.
func DropPublications(ctx context.Context, conn *pgx.Conn, list ...string) error {
	for _, name := range list {
		if _, err := conn.Exec(ctx, "DROP PUBLICATION IF EXISTS "+quote(name)); err != nil {
			return fmt.Errorf("drop publication %s: %w", name, err)
		}
	}
	return nil
}

// TerminateHolder terminates the walsender that holds the slot (run --takeover) and returns its pid, or 0 if there
// is none. The slot is released shortly afterwards, so callers keep retrying. Only call it at the operator's
// request: the holder may be a healthy instance.
func TerminateHolder(ctx context.Context, conn *pgx.Conn, name string) (pid int32, err error) {
	var ended bool
	err = conn.QueryRow(ctx, `SELECT active_pid, pg_catalog.pg_terminate_backend(active_pid)
  FROM pg_catalog.pg_replication_slots WHERE slot_name = $1 AND active_pid IS NOT NULL`, name).Scan(&pid, &ended)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return 0, nil
	case HasCode(err, CodeInsufficientPrivilege):
		return 0, fmt.Errorf("terminate the process that holds slot %s: GRANT pg_signal_backend TO %s, "+
			"or terminate it as the role that runs it: %w", name, quote(conn.Config().User), err)
	case err != nil:
		return 0, fmt.Errorf("terminate the process that holds slot %s: %w", name, err)
	}
	return pid, nil
}
