package lookup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/outbox"
)

// Timeout bounds a catalog query that the stream waits for.
const Timeout = 30 * time.Second

// Lookup runs catalog queries on one connection. Only the goroutine that consumes the stream may use it.
type Lookup struct {
	base context.Context // not cancelled by a stop, which must not fail the current change
	conn *replication.Conn
	keys map[uint32][]string
	// leaves holds what ReadKeys read for LeafColumns.
	leaves map[uint32][]string

	// The transaction that WaitForDDL last waited for, and when that wait began.
	pendingXID   checkpoint.XID
	pendingSince time.Time
	horizon      checkpoint.XID // queries see every transaction before this one
}

// New returns a Lookup on conn. The caller still owns conn.
func New(base context.Context, conn *replication.Conn) *Lookup {
	return &Lookup{base: base, conn: conn}
}

// Session returns the arguments of New, for other queries that the stream waits for.
func (l *Lookup) Session() (base context.Context, conn *replication.Conn) { return l.base, l.conn }

// ReadKeys caches all primary keys, in case a table is dropped before the stream has sent its changes.
func (l *Lookup) ReadKeys(ctx context.Context) error {
	return postgres.Together(ctx, l.conn, func() (err error) {
		l.keys, err = replication.PrimaryKeys(ctx, l.conn)
		return err
	}, func() (err error) {
		l.leaves, err = replication.LeafColumns(ctx, l.conn, 0)
		return err
	})
}

// PrimaryKey is a replication.KeyLookup. It is called for each RELATION message, which precedes a table's first
// change and its first change after DDL. It queries the catalog, because the key may have changed since the start.
func (l *Lookup) PrimaryKey(oid uint32, xid checkpoint.XID) ([]string, error) {
	// After a timeout the old key is used. A later catalog poll finds the new one and reads the table again.
	if _, err := l.WaitForDDL(oid, xid); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	names, found, err := replication.PrimaryKey(ctx, l.conn, oid)
	if err == nil && !found {
		return l.keys[oid], nil
	}
	return names, err
}

// LeafColumns is a replication.LeafLookup. It is called after PrimaryKey, which has waited for DDL. It returns the
// current columns and those from the start, because the stream may still send changes from before an index was dropped.
func (l *Lookup) LeafColumns(oid uint32) ([]string, error) {
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	leaves, err := replication.LeafColumns(ctx, l.conn, oid)
	names, found := leaves[oid]
	if !found {
		return l.leaves[oid], err
	}
	return append(names, l.leaves[oid]...), nil
}

// Types returns a type cache backed by the catalog. name returns the stream's name for a type; it is nil if there
// is no stream.
func (l *Lookup) Types(name func(oid uint32) (replication.TypeName, bool)) *format.Cache {
	return &format.Cache{TypeName: name, Query: func(queries ...string) ([][][][]byte, error) {
		ctx, cancel := context.WithTimeout(l.base, Timeout)
		defer cancel()
		return replication.TextResults(ctx, l.conn, queries...)
	}}
}

// Outboxes registers the OIDs of the outbox tables with the router. Call it before routing. It includes the tables
// that have a configured name now, and those that had one in the checkpoint. It returns the configured names by
// OID.
func (l *Lookup) Outboxes(
	ctx context.Context, r *router.Router, entries []outbox.Options, cp checkpoint.Checkpoint,
	trees *lineage.Tracker,
) (map[uint32]string, error) {
	if len(entries) == 0 {
		return nil, nil
	}
	var names []string
	for _, o := range entries {
		names = append(names, o.Schema+"."+o.Table)
	}
	outboxes := StoredOutboxes(cp, names)
	tables, err := replication.Tables(ctx, l.conn)
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		if glob.Any(names, t.String()) {
			outboxes[t.OID] = t.String()
		} else if outboxes[t.OID] != "" && trees.Selects(t.OID, t.Schema, t.Name) {
			// source.tables names a former outbox. Only the inserts under its former name are events.
			delete(outboxes, t.OID)
		}
	}
	r.Outboxes(outboxes)
	defer postgres.ReadTogether(l.conn, slices.Collect(maps.Keys(outboxes))).End()
	for oid := range outboxes {
		columns, err := replication.GeneratedColumns(ctx, l.conn, oid)
		if err != nil {
			return nil, err
		}
		r.Generated(oid, columns)
	}
	return outboxes, nil
}

// Guard registers the tables with hidden columns with the router: their definitions, and the tables that they are or
// were partitions of. Call it before routing, and after FollowLineage. trees comes from the connector's checkpoint.
func (l *Lookup) Guard(
	ctx context.Context, r *router.Router, columns map[string]router.ColumnOptions, t *lineage.Tracker,
	trees map[uint32]checkpoint.Tree,
) error {
	for root, tree := range trees {
		for part := range tree {
			r.Partition(part, root)
		}
	}
	if len(columns) == 0 {
		return r.Guard() // the entries may all be retired, or their tables set aside
	}
	tables, err := replication.Named(ctx, l.conn, slices.Collect(maps.Keys(columns)))
	if err != nil {
		return err
	}
	described, err := replication.Describe(ctx, l.conn, slices.Collect(maps.Values(tables)))
	if err != nil {
		return err
	}
	for _, oid := range tables { // the router looks up the ancestors of the others when their rows arrive
		if t.Attached(oid) {
			for _, above := range t.Ancestors(oid) {
				r.Partition(oid, above)
			}
		}
	}
	return r.Guard(slices.Collect(maps.Values(described))...)
}

// DescribeColumns is a router.DescribeColumns.
func (l *Lookup) DescribeColumns(c *replication.Change) ([]replication.ColumnDescription, error) {
	if c.Txn != nil {
		if _, err := l.WaitForDDL(c.Relation.OID, c.Txn.XID); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	return replication.DescribeColumns(ctx, l.conn, c)
}
