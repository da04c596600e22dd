package replication

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// RunningTransaction is a transaction with an xid, somewhere in the cluster, for which
// a new slot or a publication's horizon has to wait.
type RunningTransaction struct {
	PID       int32  // 0 for a prepared transaction
	GID       string // of a prepared transaction (PREPARE TRANSACTION)
	XID       checkpoint.XID
	Since     time.Time // zero if our role may not see it (pg_read_all_stats)
	State     string    // pg_stat_activity.state, or "prepared"; empty as above
	User      string
	Database  string
	WaitedFor bool // the server is currently waiting for this one
}

// String describes the transaction for the log.
func (t RunningTransaction) String() string {
	who := "pid " + strconv.Itoa(int(t.PID))
	if t.PID == 0 {
		who = "prepared transaction " + strconv.Quote(t.GID)
	}
	s := fmt.Sprintf("%s (xid %s, user %s, database %s", who, t.XID, t.User, t.Database)
	if !t.Since.IsZero() {
		s += ", since " + t.Since.UTC().Format(time.RFC3339)
	}
	if t.State != "" && t.PID != 0 {
		s += ", " + t.State
	}
	if t.PID == 0 {
		s += "; it has no session, so end it in that database with COMMIT PREPARED or ROLLBACK PREPARED"
	}
	return s + ")"
}

// shownTransactions limits the list. A longer one would not help an operator.
const shownTransactions = 100

// running lists the transactions that have an xid, including prepared ones, oldest first. It omits pid and marks
// the transaction that pid waits for. backend_xid is visible to every role, unlike state and xact_start.
func running(ctx context.Context, conn *pgx.Conn, pid uint32) ([]RunningTransaction, error) {
	return runningIn(ctx, conn, pid, true)
}

// runningIn is running. Unless cluster is set, it omits the transactions of other databases.
func runningIn(ctx context.Context, conn *pgx.Conn, pid uint32, cluster bool) ([]RunningTransaction, error) {
	rows := postgres.Query(ctx, conn, `
WITH waits AS (
  SELECT l.transactionid AS xid FROM pg_catalog.pg_locks l
   WHERE l.pid = $1 AND l.locktype = 'transactionid' AND NOT l.granted
)
SELECT t.pid, t.gid, t.xid, t.since, t.state, t.usename, t.datname,
       t.xid IN (SELECT xid FROM waits), pg_snapshot_xmax(pg_current_snapshot())::text
  FROM (SELECT a.pid, '' AS gid, a.backend_xid AS xid, a.xact_start AS since, coalesce(a.state, '') AS state,
               coalesce(a.usename::text, '') AS usename, coalesce(a.datname::text, '') AS datname
          FROM pg_catalog.pg_stat_activity a
         WHERE a.backend_xid IS NOT NULL AND a.pid <> $1 AND a.pid <> pg_backend_pid()
        UNION ALL
        SELECT 0, p.gid, p.transaction, p.prepared, 'prepared', p.owner::text, p.database::text
          FROM pg_catalog.pg_prepared_xacts p) t
 WHERE $3 OR t.datname IN ('', pg_catalog.current_database()::text)
 ORDER BY pg_catalog.age(t.xid) DESC
 LIMIT $2`, int32(pid), shownTransactions, cluster)
	list, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (t RunningTransaction, err error) {
		var xid uint32
		var near checkpoint.XID
		var since pgtype.Timestamptz
		err = row.Scan(&t.PID, &t.GID, &xid, &since, &t.State, &t.User, &t.Database, &t.WaitedFor, scanXID(&near))
		t.XID, t.Since = widen(xid, near), since.Time
		return t, err
	})
	if err != nil {
		return nil, fmt.Errorf("list running transactions: %w", err)
	}
	return list, nil
}

// OpenHorizon is called after a commit that created publications or added tables. It returns a bound for
// HorizonReached: every transaction that may still see the old catalog has a smaller xid. If the bound is lost,
// call it again; a later bound is still correct.
//
// The bound is a fresh xid. pg_snapshot_xmax would be wrong: it is one past the last completed transaction, and a
// running one may have a higher xid.
func OpenHorizon(ctx context.Context, conn *pgx.Conn) (checkpoint.XID, error) {
	var bound checkpoint.XID
	err := pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{AccessMode: pgx.ReadWrite}, func(tx pgx.Tx) error {
		// The commit has no data, so it need not wait for a synchronous standby.
		return tx.QueryRow(ctx, "SELECT pg_catalog.pg_current_xact_id()::text, "+
			"pg_catalog.set_config('synchronous_commit', 'local', true)").Scan(scanXID(&bound), nil)
	})
	if err != nil {
		return 0, fmt.Errorf("open horizon: %w", err)
	}
	return bound, nil
}

// RunningBound is like OpenHorizon, but writes nothing and consumes no xid. Every xid assigned so far, in any
// database and including prepared transactions, is below the bound. No later xid is. Do not call it in a
// transaction that has an xid.
//
// The bound is the next value of the xid counter. pg_snapshot_xmax is only one past the last completed transaction.
// No view lists all running transactions either, because an xid is assigned before it is shown. But age() uses the
// counter itself, and reads it under the lock that assigns xids.
func RunningBound(ctx context.Context, conn *pgx.Conn) (checkpoint.XID, error) {
	var next nextXID
	if err := postgres.QueryRow(ctx, conn, "SELECT "+nextXIDSQL).Scan(&next.age, scanXID(&next.near)); err != nil {
		return 0, fmt.Errorf("read the next xid: %w", err)
	}
	return next.xid(), nil
}

// nextXIDSQL selects the fields of a nextXID. 3 is the first xid of a cluster, and any other would do: age() wraps as
// xids do.
const nextXIDSQL = `pg_catalog.age('3'::pg_catalog.xid),
       pg_snapshot_xmax(pg_current_snapshot())::text`

type nextXID struct {
	age  int32
	near checkpoint.XID
}

func (n nextXID) xid() checkpoint.XID {
	const first = 3
	return widen(uint32(n.age)+first, n.near)
}

// HorizonReached reports whether all transactions of this database below bound have ended, including prepared ones. If
// so, it returns the horizon: an LSN after which no change is decoded with the old catalog. Otherwise waiting lists the
// transactions. Callers poll, outside any transaction. For other databases, see snapshot/DESIGN.md.
func HorizonReached(
	ctx context.Context, conn *pgx.Conn, bound checkpoint.XID,
) (horizon checkpoint.LSN, reached bool, waiting []RunningTransaction, err error) {
	h, err := readHorizon(ctx, conn, "pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())")
	if err != nil {
		return 0, false, nil, err
	}
	if h.xmin >= bound {
		return h.end, true, nil, nil
	}
	// PREPARE TRANSACTION moves a transaction from one view to the other. One list may miss it, but the next has it.
	for range 2 {
		waiting, err = runningIn(ctx, conn, 0, false)
		if HasCode(err, CodeInsufficientPrivilege) { // without the views, the wait is for the whole cluster
			return 0, false, nil, nil
		}
		if err != nil {
			return 0, false, nil, err
		}
		waiting = slices.DeleteFunc(waiting, func(t RunningTransaction) bool { return t.XID >= bound })
		if len(waiting) > 0 {
			return 0, false, waiting, nil
		}
	}
	// A service may hide sessions. So each transaction that the snapshot lists must be shown in another database.
	if h, err = readHorizon(ctx, conn, catalogsql.DatabaseXmin); err != nil || h.xmin < min(bound, h.xmax) {
		return 0, false, nil, err
	}
	return h.end, true, nil, nil
}

// horizonReading is a snapshot, and an LSN after every commit that it sees.
type horizonReading struct {
	xmin, xmax checkpoint.XID
	end        checkpoint.LSN
}

// readHorizon takes a snapshot, with the given expression for its xmin. The statement's snapshot is taken before the
// functions run, and a transaction leaves the snapshot's list only after its commit record is in the WAL.
func readHorizon(ctx context.Context, conn *pgx.Conn, xmin string) (h horizonReading, err error) {
	var block, segment uint64
	err = postgres.QueryRow(ctx, conn, `SELECT `+xmin+`::text, pg_snapshot_xmax(pg_current_snapshot())::text,
       `+catalogsql.WALEnd+`::text,
       current_setting('wal_block_size')::int, pg_size_bytes(current_setting('wal_segment_size'))`).
		Scan(scanXID(&h.xmin), scanXID(&h.xmax), scanLSN(&h.end), &block, &segment)
	if err != nil {
		return h, fmt.Errorf("read horizon: %w", err)
	}
	h.end = RecordEnd(h.end, block, segment)
	return h, nil
}

// scanLSN and scanXID return destinations for Scan, for a column with the text form.
func scanLSN(lsn *checkpoint.LSN) any { return catalogsql.Parsed(lsn, checkpoint.ParseLSN) }
func scanXID(xid *checkpoint.XID) any { return catalogsql.Parsed(xid, parseXID) }

func parseXID(text string) (checkpoint.XID, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("parse xid %q: want a decimal number", text)
	}
	return checkpoint.XID(n), nil
}
