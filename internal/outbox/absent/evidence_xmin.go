package absent

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Youth is what a young xmin shows about a row. UPDATE, ALTER TABLE, and a copy into a new table all give old rows a
// new xmin.
type Youth uint8

// The degrees of evidence.
const (
	NoEvidence Youth = iota
	// Likely means that nothing shows an update or a rewrite, but the statistics may have been reset, as by a promotion.
	// Only a person may have such rows sent.
	Likely
	Proved // only an insert can have given a row such an xmin
)

// Xmins describes the transaction ids from Horizon on.
type Xmins struct {
	Horizon checkpoint.XID
	Next    checkpoint.XID // the server's next id
	// SameServer means that the server has run since Horizon. A crash or a promotion resets the statistics.
	SameServer bool
	State      gapstate.State // of the checkpoint, which remembers the updates that earlier statistics have counted
}

// treeSQL lists a table and its partitions as c.
func treeSQL(oid string) string {
	return `pg_catalog.pg_class c WHERE c.oid = ANY (ARRAY(SELECT ` + oid + ` UNION SELECT relid::oid FROM ` +
		replication.PartitionTreeSQL(oid) + ` t))`
}

// Judge returns what it shows about a row of t that its xmin is among x.
func (x Xmins) Judge(ctx context.Context, conn *replication.Conn, t *outbox.Table) (Youth, error) {
	hasWrapped := x.Next > math.MaxUint32 // an old xmin can look new then
	if hasWrapped || slices.Contains(x.State.Updated, t.OID) {
		return NoEvidence, nil
	}
	var untouched, counted bool
	err := postgres.QueryTable(ctx, conn, `
SELECT pg_catalog.current_setting('track_counts')::bool AND pg_catalog.bool_and(
         c.relkind IN ('r', 'p') AND pg_catalog.pg_stat_get_tuples_updated(c.oid) = 0
         AND (c.relfilenode IN (0, c.oid) OR NOT `+outbox.SinceSQL("c.xmin", x.Horizon)+`)
         AND NOT EXISTS (SELECT FROM pg_catalog.pg_attribute a
                          WHERE a.attrelid = c.oid AND `+outbox.SinceSQL("a.xmin", x.Horizon)+`)) IS TRUE,
       pg_catalog.bool_or(pg_catalog.pg_stat_get_tuples_inserted(c.oid) > 0) IS TRUE
  FROM `+treeSQL("$1::oid"), t.OID).Scan(&untouched, &counted)
	switch {
	case err != nil:
		return NoEvidence, fmt.Errorf("check whether rows of %s were rewritten: %w", t, err)
	case !untouched:
		return NoEvidence, nil
	case counted && x.SameServer:
		return Proved, nil
	}
	return Likely, nil
}

// UpdatedTables returns those of some tables for which the statistics count an update.
func UpdatedTables(ctx context.Context, conn *replication.Conn, tables []uint32) (updated []uint32, _ error) {
	defer postgres.ReadTogether(conn, tables).End()
	query := `SELECT EXISTS (SELECT FROM ` + treeSQL("$1::oid") + ` AND pg_catalog.pg_stat_get_tuples_updated(c.oid) > 0)`
	for _, table := range tables {
		var isUpdated bool
		if err := postgres.QueryTable(ctx, conn, query, table).Scan(&isUpdated); err != nil {
			return nil, fmt.Errorf("read the statistics of the outboxes: %w", err)
		}
		if isUpdated {
			updated = append(updated, table)
		}
	}
	return updated, nil
}

// WasUpdated reports whether something shows that the application updates the rows of t. With a mark column nothing
// does, because marks are updates too.
func WasUpdated(ctx context.Context, conn *replication.Conn, t *outbox.Table, state gapstate.State) (bool, error) {
	if t.Mark != "" {
		return false, nil
	}
	counted, err := UpdatedTables(ctx, conn, []uint32{t.OID})
	return len(counted) > 0 || slices.Contains(state.Updated, t.OID), err
}
