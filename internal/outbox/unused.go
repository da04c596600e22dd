package outbox

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Unused is a table that shows no sign of an insert.
type Unused struct {
	OID    uint32
	Locked bool // by a migration, so that only the statistics were read
}

// FindUnused returns those of some tables that show no sign of an insert. It needs no rights on them, and does not wait
// for a migration that has locked one.
func FindUnused(ctx context.Context, conn *replication.Conn, oids []uint32) ([]Unused, error) {
	rows := postgres.Query(ctx, conn, `
WITH locked AS MATERIALIZED (
  SELECT relation FROM pg_catalog.pg_locks WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock')
SELECT root, bool_or(relid IN (TABLE locked))
  FROM unnest($1::oid[]) root,
       LATERAL (SELECT root AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("root")+` t) parts
 GROUP BY root
HAVING bool_and(pg_catalog.pg_stat_get_tuples_inserted(relid) = 0
                AND CASE WHEN relid IN (TABLE locked) THEN true ELSE pg_catalog.pg_relation_size(relid) = 0 END)
 ORDER BY root`, oids)
	unused, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Unused])
	if err != nil {
		return nil, fmt.Errorf("read the sizes of new outbox tables: %w", err)
	}
	return unused, nil
}
