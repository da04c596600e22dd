package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
)

// Optional runs a query of at most one row, whose functions a hosted service may refuse. It reports whether dest holds
// that row. A refusal is no error, and does not abort the transaction of conn.
func Optional(ctx context.Context, conn *pgx.Conn, sql string, args []any, dest ...any) (bool, error) {
	query := func() error { return QueryRow(ctx, conn, sql, args...).Scan(dest...) }
	var err error
	if conn.PgConn().TxStatus() == 'I' {
		err = query()
	} else {
		if _, err := conn.Exec(ctx, "SAVEPOINT optional"); err != nil {
			return false, err
		}
		err = query()
		if _, undoErr := conn.Exec(ctx, "ROLLBACK TO optional; RELEASE optional"); undoErr != nil {
			return false, errors.Join(err, undoErr)
		}
	}
	if errors.Is(err, pgx.ErrNoRows) || isRefusal(err) {
		return false, nil
	}
	return err == nil, err
}

// isRefusal reports whether a function is not supported, not granted, missing, or turned off by a setting.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && slices.Contains([]string{"0A000", "42501", "42883", "55000"}, e.Code)
}

// Replay is the end of the WAL that a server has replayed since its start: after a crash, from a backup, or as a
// standby. LSN is zero if it has replayed nothing.
type Replay struct {
	// Known is false if the server does not tell. It may have replayed WAL all the same.
	Known bool
	LSN   checkpoint.LSN
}

// ReadReplay is the only way to call a standby's functions on a primary, where nothing else shows a past recovery.
// Aurora refuses them, so it is not asked.
func ReadReplay(ctx context.Context, conn *pgx.Conn) (r Replay, err error) {
	r.Known, err = Optional(ctx, conn, `
SELECT coalesce(pg_catalog.pg_last_wal_replay_lsn(), '0/0')::text
 WHERE NOT `+catalogsql.IsAurora, nil, catalogsql.Parsed(&r.LSN, checkpoint.ParseLSN))
	if err != nil {
		return r, fmt.Errorf("find the end of the server's last recovery: %w", err)
	}
	return r, nil
}
