package check

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file checks what publishing a table does to the application's own statements.

const (
	forbiddenPage = "docs/how-to/migrations.md#statements-that-fail-on-a-published-table"

	hypertableRemedy = "call create_hypertable in the transaction that creates the table, and use no publication " +
		"FOR ALL TABLES; see " + forbiddenPage
)

// checkExtensions warns about installed extensions that reject statements on a published table.
func (d *database) checkExtensions(ctx context.Context) error {
	var timescale bool
	err := postgres.QueryRow(ctx, d.conn, "SELECT "+catalogsql.HasTimescale).Scan(&timescale)
	if err != nil {
		return fmt.Errorf("list extensions: %w", err)
	}
	if timescale {
		d.add("hypertables-cannot-be-made", Warning,
			"TimescaleDB does not turn a published table into a hypertable, so such a migration fails").
			Remedy = hypertableRemedy
	}
	return nil
}

// forbiddenRemedy returns what to do about a statement that was rejected because its table is published. It is empty
// for any other error. Messages may be translated, so it goes by the code and the routine.
func forbiddenRemedy(e *pgconn.PgError) string {
	const timescaleUnsupported = "TS101"
	switch [2]string{e.Code, e.Routine} {
	case [2]string{replication.CodeObjectNotReady, "CheckCmdReplicaIdentity"}:
		return "set REPLICA IDENTITY FULL on it before its key is dropped, or install the guard with check --fix"
	case [2]string{replication.CodeObjectNotReady, "ATPrepChangePersistence"}:
		return "leave out SET UNLOGGED, or exclude the table under source.tables first; see " + forbiddenPage
	case [2]string{timescaleUnsupported, "ts_hypertable_create_from_info"}:
		return hypertableRemedy
	}
	return ""
}
