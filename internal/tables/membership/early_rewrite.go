package membership

import (
	"context"
	"fmt"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
)

// A first proof has no earlier file to differ from. So only the order of transactions shows that early records are
// outdated, unless the table is read:
//
//	CREATE TABLE a …; INSERT INTO a …; ALTER TABLE a ALTER v TYPE text USING v || 'x'

// findRewriter returns the 32-bit xid of an ALTER TABLE that may have rewritten a table between the last poll and its
// first proof, or 0. old is the stored member, if any.
func (v *View) findRewriter(
	ctx context.Context, db Catalog, old *checkpoint.Member, now checkpoint.Member,
) (uint32, error) {
	hasProof := old != nil && old.Entries != nil
	if hasProof && old.OID == now.OID {
		return old.Rewriter, nil // the stream may not have reached the early records yet
	}
	if hasProof || now.Outbox { // a table that replaces another is read again, and events are never outdated
		return 0, nil
	}
	hasFirstFile := now.File == "" || now.File == strconv.FormatUint(uint64(now.OID), 10)
	if hasFirstFile {
		return 0, nil
	}
	if v.proofs.LastPoll.Horizon == 0 { // there is no earlier poll to date the rewrite by
		return 0, nil
	}
	xid, err := db.LastAltered(ctx, now.OID)
	if err != nil || int32(xid-uint32(v.proofs.LastPoll.Horizon)) < 0 {
		return 0, err
	}
	return xid, nil
}

// rewrittenAfterRecords is for a table with early records. s may be nil.
func (s *sentTable) rewrittenAfterRecords(rewriter uint32) bool {
	if rewriter == 0 {
		return false
	}
	sentByEarlierSession := s == nil || s.earlyWriter == 0
	return sentByEarlierSession || int32(rewriter-s.earlyWriter) >= 0
}

// LastAltered implements Catalog. The row of a system column keeps the xid of CREATE TABLE. A rewrite writes both
// the column and the file, so it is no later than the older of the two.
func (d database) LastAltered(ctx context.Context, oid uint32) (xid uint32, err error) {
	err = d.conn.QueryRow(ctx, `
SELECT coalesce((
  SELECT older.xid::text::int8
    FROM (SELECT $1::oid AS relid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t) r
    JOIN pg_catalog.pg_class c ON c.oid = r.relid AND c.relfilenode NOT IN (0, c.oid)
    JOIN pg_catalog.pg_attribute created ON created.attrelid = c.oid AND created.attnum = -1
    JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
   CROSS JOIN LATERAL (SELECT xid FROM (VALUES (a.xmin), (`+catalogsql.FileXID+`)) v (xid)
                        ORDER BY pg_catalog.age(xid) DESC LIMIT 1) older
   WHERE a.xmin <> created.xmin AND pg_catalog.age(older.xid) >= 0
   ORDER BY pg_catalog.age(older.xid) LIMIT 1), 0)`, oid).Scan(&xid)
	if err != nil {
		return 0, fmt.Errorf("find the last change to the columns of table %d: %w", oid, err)
	}
	return xid, nil
}
