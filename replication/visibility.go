package replication

import (
	"context"
	"fmt"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// DDLPending reports whether transaction xid may have altered a table and is not yet visible to queries.
//
// The stream sends a transaction once its commit record is flushed. Queries see it a moment later, or much later if
// it waits for a synchronous standby. Until then the catalog shows the table as it was before. The transaction keeps
// its ACCESS EXCLUSIVE lock for that time (PostgreSQL manual, "Synchronous Replication").
//
// Every transaction before horizon has ended, so it is never pending again.
func DDLPending(
	ctx context.Context, conn *Conn, table uint32, xid checkpoint.XID,
) (pending bool, horizon checkpoint.XID, err error) {
	const query = `
SELECT CASE WHEN pg_catalog.pg_visible_in_snapshot($2::text::xid8, s) THEN false
       ELSE EXISTS (SELECT FROM pg_catalog.pg_locks WHERE granted GROUP BY virtualtransaction
                    HAVING bool_or(transactionid = $2::text::xid8::xid)
                       AND bool_or(relation = $1 AND mode = 'AccessExclusiveLock')) END,
       pg_catalog.pg_snapshot_xmin(s)::text::int8
  FROM pg_catalog.pg_current_snapshot() s`
	err = postgres.QueryRow(ctx, conn, query, table, strconv.FormatUint(uint64(xid), 10)).Scan(&pending, &horizon)
	if err != nil {
		return false, 0, fmt.Errorf("check whether transaction %d is visible: %w", xid, err)
	}
	return pending, horizon, nil
}
