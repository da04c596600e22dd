package pgsession

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Prepare saves each later run of a query on conn one round trip, and the server its parsing. Only the first call asks
// the server. The types of the result must not depend on DDL. Through a pooler it does nothing, because another session
// may run the query.
func Prepare(ctx context.Context, conn *pgx.Conn, sql string) error {
	if Pooled(conn) {
		return nil
	}
	_, err := conn.Prepare(ctx, sql, sql) // pgx then finds the statement by its text
	return err
}
