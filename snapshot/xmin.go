package snapshot

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
)

// Row.Xmin shows whether a row is newer than a definition, such as that of a composite type. A read does not wait for a
// transaction of another database, which holds back the xmin of every snapshot. So a table's first order asks the
// primary for the xmin of this database alone. That order and all later ones see every transaction below it.

// needsXmin reports whether the table's next order must ask for the database's xmin.
func (t *table) needsXmin() bool {
	if t.m.o.Replica {
		return t.behind()
	}
	return t.databaseXmin == 0 && t.m.mayLagInXmin()
}

// mayLagInXmin reports whether a running transaction may be older than one that has ended.
func (m *Merger) mayLagInXmin() bool { return m.latest.IsZero() || len(m.latest.Running) > 0 }

// rowXmin returns Row.Xmin for the rows of a chunk.
func (c *Chunk) rowXmin() checkpoint.XID {
	return max(cmp.Or(c.own.Xmin, c.Snapshot.Xmin), c.Order.databaseXmin)
}

// readXmin sets the order's databaseXmin, if it asks for that. It must precede the wait for a replica.
func (w *reader) readXmin(o *Order) error {
	if !o.asksXmin {
		return nil
	}
	primary := w.conn
	if w.onReplica() {
		if _, err := w.positions(); err != nil { // connects
			return err
		}
		primary = w.primary
	}
	row, err := w.row(primary, "SELECT "+catalogsql.DatabaseXmin)
	if replication.HasCode(err, replication.CodeInsufficientPrivilege) {
		// Without pg_stat_activity, the read has waited for the whole cluster.
		row, err = w.row(primary, "SELECT pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())")
	}
	if err != nil {
		return fmt.Errorf("read the oldest transaction of the database: %w", err)
	}
	xmin, err := strconv.ParseUint(string(row[0]), 10, 64)
	if err != nil {
		return &fatalError{fmt.Errorf("read the oldest transaction of the database: %w", err)}
	}
	o.databaseXmin, o.asksXmin = checkpoint.XID(xmin), false
	return nil
}
