package replication

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
)

// queryPrepared is QueryRow for the queries that a connector repeats every few seconds. Planning them would be most of
// what an idle connector costs the server. sql must be constant and read no user table, so that DDL cannot break it.
func queryPrepared(ctx context.Context, conn *pgx.Conn, sql string, args ...any) pgx.Row {
	if postgres.Pooled(conn) { // the next session would not know the statement
		return conn.QueryRow(ctx, sql, args...)
	}
	if _, err := conn.Prepare(ctx, sql, sql); err != nil { // only the first call on a connection reaches the server
		return failedRow{err}
	}
	return conn.QueryRow(ctx, sql, args...)
}

type failedRow struct{ err error }

// Scan implements pgx.Row.
func (r failedRow) Scan(...any) error { return r.err }
