package lookup

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// definition is one version of an attribute's catalog row, and the end of WAL when it was first seen.
type definition struct {
	changed checkpoint.XID
	seen    checkpoint.LSN
}

// Attributes returns a function for router.Options.Attributes. slot sends the changes; if it is empty, any active slot
// may.
//
// An attribute is older than a change if its transaction is below the slot's catalog_xmin, or if it was seen in the
// catalog before the change was written. The order of two transaction ids alone proves nothing.
func (l *Lookup) Attributes(slot string) func(*replication.Change) ([]replication.Attribute, error) {
	known := map[uint32][]definition{}
	return func(c *replication.Change) ([]replication.Attribute, error) {
		oid := c.Relation.OID
		if c.Txn != nil {
			if _, err := l.WaitForDDL(oid, c.Txn.XID); err != nil {
				return nil, err
			}
		}
		ctx, cancel := context.WithTimeout(l.base, Timeout)
		defer cancel()
		attributes, err := replication.Attributes(ctx, l.conn, oid)
		if err != nil {
			return nil, err
		}
		if c.Txn == nil {
			return settleRead(attributes, c), nil
		}
		walEnd, xmin, err := l.readHorizon(ctx, slot)
		if err != nil {
			return nil, err
		}
		definitions := make([]definition, len(attributes))
		for i, a := range attributes {
			definitions[i] = definition{a.Changed, walEnd}
			if i < len(known[oid]) && known[oid][i].changed == a.Changed {
				definitions[i] = known[oid][i]
			}
			if a.Changed < xmin || definitions[i].seen <= c.LSN {
				attributes[i].Changed = 0
			}
		}
		if known[oid] = definitions; len(attributes) == 0 {
			delete(known, oid)
		}
		return attributes, nil
	}
}

// settleRead clears Changed for the attributes that are older than a snapshot row. A row that has exactly the current
// columns is current, because a session ends, and discards its rows, when a hidden column is renamed or dropped.
func settleRead(attributes []replication.Attribute, c *replication.Change) []replication.Attribute {
	live := slices.DeleteFunc(slices.Clone(attributes), func(a replication.Attribute) bool {
		return a.Dropped || a.Unsent &&
			!slices.ContainsFunc(c.Relation.Columns, func(c replication.Column) bool { return c.Name == a.Name })
	})
	current := slices.EqualFunc(live, c.Relation.Columns, func(a replication.Attribute, c replication.Column) bool {
		return a.Name == c.Name
	})
	for i, a := range attributes {
		if current || a.Changed < c.Read.Xmin {
			attributes[i].Changed = 0
		}
	}
	return attributes
}

// readHorizon returns the end of WAL, and the catalog_xmin of a slot or 0.
func (l *Lookup) readHorizon(ctx context.Context, slot string) (walEnd checkpoint.LSN, xmin checkpoint.XID, err error) {
	err = postgres.QueryRow(ctx, l.conn, catalogsql.WALEndQuery+`, (
SELECT greatest(min(next.xid - ((next.xid - s.catalog_xmin::text::int8) & 4294967295)), 0)
  FROM pg_catalog.pg_replication_slots s,
       (SELECT pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8 AS xid) next
 WHERE s.slot_name = $1::text OR $1::text = '' AND s.active AND s.database = pg_catalog.current_database())`,
		slot).Scan(catalogsql.Parsed(&walEnd, checkpoint.ParseLSN), &xmin)
	if err != nil {
		return 0, 0, fmt.Errorf("read the oldest transaction of the slot: %w", err)
	}
	return walEnd, xmin, nil
}

// Layouts implements bindings.Catalog.
func (l *Lookup) Layouts(oids []uint32) (map[uint32][]string, error) {
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	defer postgres.ReadTogether(l.conn, oids).End()
	layouts := map[uint32][]string{}
	for _, oid := range oids {
		var names []string
		err := postgres.QueryTable(ctx, l.conn, `
SELECT array_agg(CASE WHEN attisdropped THEN '' ELSE attname::text END ORDER BY attnum) FROM pg_catalog.pg_attribute
 WHERE attrelid = $1 AND attnum > 0`, oid).Scan(&names)
		if err != nil {
			return nil, fmt.Errorf("read the columns of outbox tables: %w", err)
		}
		if names != nil {
			layouts[oid] = names
		}
	}
	return layouts, nil
}
