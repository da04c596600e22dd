package partitions

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/replication"
)

// An outbox is not read when it gains a partition, so its operator is warned. That would be a false alarm if the
// partition was attached empty, and has had events since. Then no row is older than the attachment, nor than the first
// transaction that the stream has for the partition. The first alone is no proof: a savepoint has a higher xid than the
// transaction that attaches its rows.

// maxDated is how many rows OldestRow looks at. A partition that was attached empty one poll ago has fewer.
const maxDated = 100_000

// OldestRow implements Catalog.
func (d database) OldestRow(ctx context.Context, part, after uint32) (xid uint32, err error) {
	err = pgx.BeginFunc(ctx, d.conn, func(tx pgx.Tx) error {
		var name string
		err := tx.QueryRow(ctx, `
SELECT oid::pg_catalog.regclass::text, pg_catalog.set_config('lock_timeout', '1s', true) FROM pg_catalog.pg_class
 WHERE oid = $1 AND pg_catalog.has_table_privilege(oid, 'SELECT') AND NOT pg_catalog.row_security_active(oid)
   AND pg_catalog.has_schema_privilege(relnamespace, 'USAGE')`, part).Scan(&name, nil)
		if err != nil {
			return err
		}
		return tx.QueryRow(ctx, `
SELECT CASE WHEN count(*) >= $2 OR NOT bool_and(age BETWEEN 0 AND pg_catalog.age($1::int8::text::xid) - 1) THEN 0
       ELSE coalesce((array_agg(x::text::int8 ORDER BY age DESC))[1],
                     pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())::text::int8 % 4294967296) END
  FROM (SELECT xmin AS x, pg_catalog.age(xmin) AS age FROM `+name+` LIMIT $2) r`, int64(after), maxDated).Scan(&xid)
	})
	if err != nil && !errors.Is(err, pgx.ErrNoRows) { // no row: it was dropped, or may not be read
		return 0, fmt.Errorf("inspect the rows of an attached partition: %w", err)
	}
	return xid, nil
}

// dateRows finds the attached partitions whose rows may all have come through the stream.
func (c *Change) dateRows(ctx context.Context, db Catalog, t replication.PartitionTree) (err error) {
	for _, p := range t.Parts {
		part, attached := c.attached[p.OID]
		if !attached || p.Parent != t.Root { // otherwise its parent may have been attached later
			continue
		}
		if part.oldest, err = db.OldestRow(ctx, p.OID, p.Link); err != nil {
			return err
		}
		if part.walEnd, err = db.WALEnd(ctx); err != nil {
			return err
		}
		c.attached[p.OID] = part
	}
	return nil
}

// Introduced must be called with each change that has a Leaf.
func (p *Tracker) Introduced(c *replication.Change) {
	if oid := c.Leaf.OID; c.Txn != nil && p.known[c.Relation.OID][oid].Name == "" && p.firstWriters[oid] == 0 {
		p.firstWriters[oid] = uint32(c.Txn.XID)
	}
}

// attachedEmpty reports whether the stream has had all rows of a partition.
func (p *Tracker) attachedEmpty(oid uint32, part attachedPart) bool {
	first := p.firstWriters[oid]
	return part.oldest != 0 && first != 0 && int32(part.oldest-first) >= 0 && !p.SkipsAttached
}
