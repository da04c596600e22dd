package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Rewrite describes a table whose file has changed since an earlier catalog poll.
type Rewrite struct {
	// Kept means that no re-read is needed: the cause was VACUUM FULL, CLUSTER, pg_repack, a tablespace change, or
	// a truncate, which is in the stream.
	Kept bool
	// XID is the 32-bit xid that created the file, or a later one that changed the table's definition.
	XID uint32

	altered bool // a column was altered since that poll
}

// ReadRewrite inspects a table whose file has changed.
//
// An ALTER TABLE that recomputes values writes a row in pg_attribute. SET UNLOGGED and back does not, but it is
// rejected while a publication lists the table itself. If either may have happened, the table's rows decide. A
// rewriting ALTER TABLE sets the xmin of every row in every partition, so one row older than the earlier poll rules it
// out.
func ReadRewrite(
	ctx context.Context, conn *pgx.Conn, oid uint32, before checkpoint.CatalogPoll,
) (r Rewrite, err error) {
	horizon := fmt.Sprint(uint32(before.Horizon))
	err = inspect(ctx, conn, func(tx pgx.Tx) error {
		var partitioned, named, ancient bool
		err := tx.QueryRow(ctx, `
SELECT `+catalogsql.FileXID+`::text::oid, c.relkind = 'p', age($2::text::xid) < 0,
       EXISTS (SELECT FROM pg_attribute a
                WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND `+sinceSQL("a.xmin", "$2")+`),
       EXISTS (SELECT FROM pg_publication_rel r WHERE r.prrelid = c.oid AND NOT `+sinceSQL("r.xmin", "$2")+`)
  FROM pg_class c WHERE c.oid = $1`, oid, horizon).Scan(&r.XID, &partitioned, &ancient, &r.altered, &named)
		if errors.Is(err, pgx.ErrNoRows) {
			r.Kept = true // dropped, which the next poll detects
			return nil
		}
		if r.altered = r.altered || ancient; err != nil || ancient {
			return err
		}
		if r.Kept = !r.altered && (named || partitioned); !r.Kept {
			r.Kept, err = keptRows(ctx, tx, oid, horizon)
		}
		return err
	})
	if err != nil {
		return r, fmt.Errorf("inspect rewritten table %d: %w", oid, err)
	}
	return r, nil
}

// sinceSQL returns the condition that xid is not older than horizon, a text parameter. An xid that was assigned after
// the transaction first called age() has a negative age. So have half of the frozen xmins, hence the lower bound.
func sinceSQL(xid, horizon string) string {
	return "age(" + xid + ") BETWEEN -100000000 AND age(" + horizon + "::text::xid)"
}

// leafFile is the file of a table, or of a partition that was attached before the earlier poll.
type leafFile struct {
	OID uint32
	Old bool // than that poll
	// Altered means that its last DDL changed a column. Nothing else then reports a truncate or SET LOGGED of it,
	// unless it is Empty as in NewFile while another partition has its old file.
	Altered bool
	Empty   bool
}

// keptRows reports whether a file or row from before the horizon shows that ALTER TABLE has not rewritten the table.
func keptRows(ctx context.Context, tx pgx.Tx, oid uint32, horizon string) (kept bool, err error) {
	rows := postgres.Query(ctx, tx.Conn(), `
WITH RECURSIVE tree (oid) AS (
  SELECT $1::oid
   UNION ALL
  SELECT i.inhrelid FROM tree t JOIN pg_inherits i ON i.inhparent = t.oid AND NOT `+sinceSQL("i.xmin", "$2")+`
    JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition
)
SELECT c.oid,
       c.oid <> $1 AND (c.relfilenode = c.oid OR NOT `+sinceSQL(catalogsql.FileXID, "$2")+`),
       EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND a.xmin = c.xmin),
       c.reltuples < 0 AND coalesce(pg_relation_size(c.oid), 0) = 0
  FROM tree t JOIN pg_class c ON c.oid = t.oid AND c.relkind = 'r'`,
		oid, horizon)
	leaves, err := pgx.CollectRows(rows, pgx.RowToStructByPos[leafFile])
	if err != nil {
		return false, err
	}
	oldFile := slices.ContainsFunc(leaves, func(l leafFile) bool { return l.Old })
	kept = oldFile
	for _, l := range leaves {
		if l.Old || kept && !l.Altered || oldFile && l.Empty {
			continue
		}
		sample, err := sampleSQL(ctx, tx, l.OID)
		if err != nil {
			return false, err
		}
		var oldRow bool
		err = tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM (`+sample+`) s WHERE NOT `+sinceSQL("x", "$1")+`)`, horizon).
			Scan(&oldRow)
		if err != nil || l.Altered && !oldRow {
			return false, err
		}
		kept = kept || oldRow
	}
	return kept, nil
}
