package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Close closes a connection that may lead through a pooler. If a query was interrupted, pgx sends a cancel request in
// the background, and Close waits for that too. PgBouncer 1.18.0 and 1.19.0 crash if its sender exits too early.
func Close(ctx context.Context, conn *pgx.Conn) error {
	if err := conn.Close(ctx); err != nil {
		return err
	}
	select {
	case <-conn.PgConn().CleanupDone():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
