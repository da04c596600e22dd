package outbox

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// writersPoll separates the queries of AwaitWriters.
const writersPoll = 50 * time.Millisecond

// AwaitWriters reports whether the transactions that have written to some tables so far end before a deadline. Each
// keeps its lock until its rows are visible, also if it is prepared. conn must lead to the primary.
func AwaitWriters(ctx context.Context, conn *replication.Conn, tables []uint32, deadline time.Time) (bool, error) {
	var writers []string // nil: any
	for {
		err := postgres.QueryRow(ctx, conn, `
SELECT pg_catalog.array_agg(DISTINCT virtualtransaction) FROM pg_catalog.pg_locks
 WHERE locktype = 'relation' AND granted AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
   AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
   AND relation IN (SELECT pg_catalog.unnest($1::oid[]) UNION SELECT relid::oid
                      FROM pg_catalog.unnest($1::oid[]) o (id), LATERAL `+replication.PartitionTreeSQL("o.id")+` t)
   AND ($2::text[] IS NULL OR virtualtransaction = ANY ($2) OR pid IS NULL)`, tables, writers).Scan(&writers)
		switch {
		case replication.HasCode(err, replication.CodeInsufficientPrivilege): // a service may hide pg_locks
			return false, nil
		case err != nil:
			return false, fmt.Errorf("list the transactions that write to an outbox: %w", err)
		case len(writers) == 0:
			return true, nil
		case time.Now().After(deadline):
			return false, nil
		}
		if err := connect.Sleep(ctx, writersPoll); err != nil {
			return false, err
		}
	}
}

// HasPending reports whether the table has an unmarked event.
func (t *Table) HasPending(ctx context.Context, conn *replication.Conn) (found bool, err error) {
	err = conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+t.SQL()+" t WHERE "+t.NotPublished()+")").Scan(&found)
	if err != nil {
		return false, fmt.Errorf("look for pending rows in %s: %w", t, err)
	}
	return found, nil
}

// MayHaveRows reports whether a table or one of its partitions has pages. It needs no privilege on the table.
func MayHaveRows(ctx context.Context, conn *replication.Conn, oid uint32) (may bool, err error) {
	err = postgres.QueryTable(ctx, conn, `
SELECT EXISTS (SELECT FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+
		replication.PartitionTreeSQL("$1::oid")+` t) r WHERE pg_catalog.pg_relation_size(relid) > 0)`, oid).Scan(&may)
	if err != nil {
		return false, fmt.Errorf("read the size of table %d: %w", oid, err)
	}
	return may, nil
}
