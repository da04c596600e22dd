package replication

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
)

// PartitionTree is a published table that ATTACH and DETACH affect. It is either a root with all its partitions, or
// a partition with its ancestors. The latter is published under its own name because an ancestor is in the
// publication.
type PartitionTree struct {
	Root  uint32 `json:"root"`
	Parts []Part `json:"parts"` // includes Root only if that is a partition
	// Unlogged holds the OIDs of the unlogged leaves, which are not in Parts.
	Unlogged []uint32 `json:"unlogged"`
}

// Part is a table of a PartitionTree, and how it is attached to its parent.
type Part struct {
	OID    uint32 `json:"oid"`
	Parent uint32 `json:"parent"`
	Name   string `json:"name"` // schema.table, unquoted
	// Link is the xid that attached it. ATTACH writes a new row in pg_inherits, so Link changes if the table is
	// detached and attached again.
	Link  uint32 `json:"link"`
	File  uint32 `json:"file"` // relfilenode; 0 for a table that is partitioned itself
	Space uint32 `json:"space"`
	// Leaf means that it holds rows.
	Leaf bool `json:"leaf"`
	// Empty means that File has no pages. There are false negatives.
	Empty bool `json:"-"`
	// CreatedAsPartition means that it was created with CREATE TABLE … PARTITION OF, so it had no earlier rows.
	// There are false negatives. It is also false if the table may have been created unlogged, unless JudgeMember can
	// detect that.
	CreatedAsPartition bool `json:"born"`
}

// PartitionTrees returns the sorted trees of the published tables, and their digest. If that equals the digest from
// the previous call, the trees are nil.
func PartitionTrees(
	ctx context.Context, conn *pgx.Conn, publications []string, tables []uint32, digest string,
) ([]PartitionTree, string, error) {
	if len(tables) == 0 {
		return nil, "", nil
	}
	var mayBeReplayed bool
	if digest == "" {
		replay, err := postgres.ReadReplay(ctx, conn)
		if err != nil {
			return nil, "", err
		}
		mayBeReplayed = !replay.Known || replay.LSN != 0
	}
	var trees []PartitionTree
	var now string
	err := postgres.QueryRow(ctx, conn, partitionTreesSQL(ServerMajor(conn.PgConn())), tables, publications, digest, mayBeReplayed).
		Scan(&trees, &now)
	if err == nil {
		err = markEmpty(ctx, conn, trees)
	}
	if err != nil {
		return nil, "", fmt.Errorf("list partitions: %w", err)
	}
	return trees, now, nil
}

// partitionTreesSQL has the parameters tables, publications, digest and mayBeReplayed. A partition with a pending
// DETACH CONCURRENTLY counts as detached, because queries on the root no longer see its rows.
//
// A table was created as a partition if its inherited columns were written by the same command as its system
// columns. ATTACH and DETACH change attinhcount, which writes a new version of every column's row. The same
// transaction is not enough, because it may have filled the table before attaching it. If xmax is set, an update of
// the row was attempted and its cmin is meaningless. The WAL has no cmin, so 0 proves nothing in a row that may have
// been replayed: on a standby, and in the first poll of a server that has recovered from a crash, was promoted, or does
// not tell.
//
// A table with a new file was not created unlogged if its TOAST table is older than that file. If a later transaction
// replaced the TOAST table, wasSetLogged decides.
func partitionTreesSQL(major int) string {
	schemas, inSchema := "", ""
	if major >= 15 {
		schemas = "LEFT JOIN pg_catalog.pg_publication_namespace n ON n.pnpubid = p.oid AND n.pnnspid = c.relnamespace"
		inSchema = " OR n.oid IS NOT NULL"
	}
	// OFFSET keeps this a lookup. A join may compare each partition with every other one.
	linkOf := func(oid string) string {
		return `LATERAL (SELECT inhrelid AS oid, inhparent AS parent, xmin FROM pg_catalog.pg_inherits
                    WHERE inhrelid = ` + oid + ` AND NOT inhdetachpending OFFSET 0) l`
	}
	return `
WITH RECURSIVE root AS (
  SELECT c.oid, c.relkind FROM pg_catalog.pg_class c
   WHERE c.oid = ANY ($1::oid[]) AND (c.relkind = 'p' OR c.relkind = 'r' AND c.relispartition AND NOT EXISTS (
     SELECT FROM pg_catalog.pg_publication p
       LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid ` + schemas + `
      WHERE p.pubname = ANY ($2::name[]) AND (p.puballtables OR r.oid IS NOT NULL` + inSchema + `)))
), above AS (
  SELECT r.oid AS root, r.relkind, l.* FROM root r, ` + linkOf("r.oid") + ` WHERE r.relkind <> 'p'
   UNION ALL
  SELECT a.root, a.relkind, l.* FROM above a, ` + linkOf("a.parent") + `
), part AS (
  SELECT * FROM above
   UNION ALL
  SELECT r.oid, r.relkind, l.* FROM root r, LATERAL ` + PartitionTreeSQL("r.oid") + ` t, ` + linkOf("t.relid") + `
   WHERE r.relkind = 'p' AND t.relid <> r.oid
), listed AS (
  SELECT p.root, json_agg(json_build_object('oid', p.oid::int8, 'parent', p.parent::int8,
           'name', n.nspname || '.' || c.relname,
           'link', p.xmin::text::int8, 'file', CASE WHEN p.relkind = 'p' THEN c.relfilenode::int8 ELSE 0 END,
           'space', CASE WHEN p.relkind = 'p' AND c.relkind = 'r' THEN c.reltablespace::int8 ELSE 0 END,
           'leaf', c.relkind = 'r',
           'born', a.xmin = p.xmin AND a.xmax = '0' AND NOT (a.cmin = '0' AND (pg_catalog.pg_is_in_recovery() OR $4))
             AND EXISTS (
              SELECT FROM pg_catalog.pg_attribute i
               WHERE i.attrelid = p.oid AND i.attnum > 0 AND i.attinhcount > 0 AND i.xmin = a.xmin AND i.cmin = a.cmin
                 AND i.xmax = '0')
             AND (c.relfilenode IN (0, c.oid) OR p.relkind <> 'p' OR EXISTS (
              SELECT FROM pg_catalog.pg_attribute toast
               WHERE toast.attrelid = c.reltoastrelid AND toast.attnum = 1
                 AND (toast.attrelid < c.relfilenode OR toast.xmin <> a.xmin)))
           ) ORDER BY p.oid) FILTER (WHERE c.relpersistence = 'p' OR c.relkind = 'p') AS parts,
         json_agg(p.oid::int8 ORDER BY p.oid) FILTER (WHERE c.relpersistence = 'u' AND c.relkind = 'r') AS unlogged
    FROM part p
    JOIN pg_catalog.pg_class c ON c.oid = p.oid AND c.relkind IN ('r', 'p')
    JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_catalog.pg_attribute a ON a.attrelid = p.oid AND a.attname = 'tableoid'
   GROUP BY p.root
), every AS (
  SELECT coalesce(json_agg(json_build_object('root', r.oid::int8, 'parts', coalesce(l.parts, '[]'),
           'unlogged', l.unlogged) ORDER BY r.oid), '[]')::text AS list
    FROM root r LEFT JOIN listed l ON l.root = r.oid
)
SELECT CASE WHEN pg_catalog.md5(list) <> $3 THEN list::json END, pg_catalog.md5(list) FROM every`
}

// inspectTimeout limits the wait for a partition that is being rewritten. The next catalog poll retries.
//
// pg_get_partition_constraintdef locks a partition before its parent, and a migration does the opposite. The limit is
// below the default deadlock_timeout, so that the migration is not the one to fail.
const inspectTimeout = "SET LOCAL lock_timeout = '500ms'"

// inspect runs f in a read-only transaction with a short lock timeout. Its search_path makes the server qualify all
// names in expressions. If conn is in a transaction, as in the trial of a migration, only an error ends that.
func inspect(ctx context.Context, conn *pgx.Conn, f func(tx pgx.Tx) error) error {
	o := pgx.TxOptions{AccessMode: pgx.ReadOnly}
	if conn.PgConn().TxStatus() != 'I' {
		o = pgx.TxOptions{BeginQuery: "SAVEPOINT inspect", CommitQuery: "ROLLBACK TO inspect; RELEASE inspect"}
	}
	return pgx.BeginTxFunc(ctx, conn, o, func(tx pgx.Tx) error {
		for _, sql := range []string{inspectTimeout, "SET LOCAL search_path = pg_catalog"} {
			if _, err := tx.Exec(ctx, sql); err != nil {
				return err
			}
		}
		return f(tx)
	})
}

// PartBounds describes a partition whose rows may have to be read.
type PartBounds struct {
	// Rows means that its file has pages, so it may have rows. On PostgreSQL 14 it is also set for an empty partition
	// that was written or truncated, because the walsender may have skipped rows that are gone again.
	Rows bool
	// Condition is the partition's constraint in SQL, its ancestors' included; empty if
	// there is none.
	Condition string
}

// ReadPartBounds returns the PartBounds by OID. It omits dropped partitions.
func ReadPartBounds(ctx context.Context, conn *pgx.Conn, parts []uint32) (map[uint32]PartBounds, error) {
	out := map[uint32]PartBounds{}
	if len(parts) == 0 {
		return out, nil
	}
	err := inspect(ctx, conn, func(tx pgx.Tx) error {
		rows := postgres.Query(ctx, tx.Conn(), `
SELECT oid, coalesce(pg_catalog.pg_relation_size(oid) > 0, false)
            OR pg_catalog.current_setting('server_version_num')::int < 150000
               AND (relfilenode NOT IN (0, oid) OR pg_catalog.pg_stat_get_tuples_inserted(oid) > 0),
       coalesce(pg_catalog.pg_get_partition_constraintdef(oid), '')
  FROM pg_catalog.pg_class WHERE oid = ANY ($1::oid[])`, parts)
		var oid uint32
		var b PartBounds
		_, err := pgx.ForEachRow(rows, []any{&oid, &b.Rows, &b.Condition}, func() error {
			out[oid] = b
			return nil
		})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the bounds of partitions: %w", err)
	}
	return out, nil
}

// NewFile describes a table whose relfilenode has changed.
type NewFile struct {
	Gone bool // the table was dropped
	XID  uint32
	// Empty means that it has no pages and no statistics, as after TRUNCATE.
	Empty bool
	// Pages means that the file has pages.
	Pages bool
	// Kept means that the table was rewritten, not truncated: it has rows older than both the file and its
	// relfrozenxid. TRUNCATE sets relfrozenxid to the oldest running transaction. The file's xid alone proves
	// nothing: if it was created in a savepoint, the parent transaction has a lower xid.
	Kept bool
	// OldestRow is the oldest xmin among its first rows. It is 0 if there is none, or if they may not be read.
	OldestRow uint32
	// Altered means that the same transaction changed a column of it and of its root: ALTER TABLE rewrote it.
	Altered bool
	// Swapped means that XID has linked a TOAST table which an earlier transaction has created, as pg_repack does.
	Swapped bool
}

// ReadNewFile inspects a table whose relfilenode has changed.
func ReadNewFile(ctx context.Context, conn *pgx.Conn, oid uint32) (f NewFile, err error) {
	err = inspect(ctx, conn, func(tx pgx.Tx) error {
		var tuples float32
		var frozen uint32
		err := tx.QueryRow(ctx, `
SELECT c.xmin, c.relfrozenxid, c.reltuples,
       coalesce(pg_relation_size(c.oid) > 0, false),
       EXISTS (SELECT FROM pg_depend d JOIN pg_attribute toast ON toast.attrelid = d.objid AND toast.attnum = 1
                WHERE d.classid = c.tableoid AND d.objid = c.reltoastrelid AND d.xmin = c.xmin
                  AND toast.xmin <> c.xmin),
       EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND a.xmin = c.xmin)
         AND EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = coalesce(pg_partition_root(c.oid)::oid, c.oid)
                        AND a.attnum > 0 AND NOT a.attisdropped AND a.xmin = c.xmin)
  FROM pg_class c WHERE c.oid = $1`, oid).
			Scan(&f.XID, &frozen, &tuples, &f.Pages, &f.Swapped, &f.Altered)
		if errors.Is(err, pgx.ErrNoRows) {
			f.Gone = true
			return nil
		}
		if err != nil {
			return err
		}
		f.Empty = !f.Pages && tuples < 0
		if !f.Pages {
			return nil
		}
		sample, err := sampleSQL(ctx, tx, oid)
		if err != nil {
			return err
		}
		err = tx.QueryRow(ctx, fmt.Sprintf(`SELECT x, age(x) > greatest(age('%d'::xid), age('%d'::xid))
  FROM (%s) s ORDER BY age(x) DESC LIMIT 1`, f.XID, frozen, sample)).Scan(&f.OldestRow, &f.Kept)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		return err
	})
	if err != nil {
		return f, fmt.Errorf("inspect rewritten table %d: %w", oid, err)
	}
	return f, nil
}

// Existing returns the set of those tables that still exist.
func Existing(ctx context.Context, conn *pgx.Conn, oids []uint32) (map[uint32]bool, error) {
	rows := postgres.Query(ctx, conn, `SELECT oid, true FROM pg_catalog.pg_class WHERE oid = ANY ($1::oid[])`, oids)
	exists, err := collectMap[uint32, bool](rows)
	if err != nil {
		return nil, fmt.Errorf("check that tables exist: %w", err)
	}
	return exists, nil
}

// Removals reports whether the publications send a table's deletes, and its truncates.
func Removals(
	ctx context.Context, conn *pgx.Conn, publications []string, oid uint32,
) (deletes, truncates bool, err error) {
	err = postgres.QueryRow(ctx, conn, `
SELECT coalesce(bool_or(p.pubdelete), false), coalesce(bool_or(p.pubtruncate), false)
  FROM pg_catalog.pg_publication p, LATERAL `+publishedSQL(ServerMajor(conn.PgConn()))+` t
 WHERE p.pubname = ANY ($1::name[]) AND t.relid = $2`, publications, oid).Scan(&deletes, &truncates)
	if err != nil {
		return false, false, fmt.Errorf("read published operations: %w", err)
	}
	return deletes, truncates, nil
}

// InParts returns a SQL condition for the rows of these partitions. It stays valid if they are renamed or dropped.
func InParts(parts []uint32) string {
	list := make([]string, len(parts))
	for i, oid := range parts {
		list[i] = strconv.FormatUint(uint64(oid), 10)
	}
	return "tableoid IN (" + strings.Join(list, ", ") + ")"
}

// PartitionColumns returns the partition key columns of a table at all levels, including those in expressions. It
// returns none if the table is not partitioned.
func PartitionColumns(ctx context.Context, conn *pgx.Conn, oid uint32) (columns []string, err error) {
	// A partition key's columns depend on their table as a whole (heap.c, StorePartitionKey).
	err = postgres.QueryTable(ctx, conn, `
SELECT coalesce(array_agg(DISTINCT a.attname::text ORDER BY a.attname::text), '{}')
  FROM `+PartitionTreeSQL("$1::oid")+` t
  JOIN pg_catalog.pg_attribute a ON a.attrelid = t.relid AND a.attnum = ANY (ARRAY(
    SELECT d.objsubid FROM pg_catalog.pg_depend d
     WHERE d.classid = 'pg_catalog.pg_class'::regclass AND d.refclassid = d.classid
       AND d.objid = t.relid AND d.refobjid = t.relid AND d.refobjsubid = 0 AND d.deptype = 'i'))
 WHERE NOT t.isleaf`, oid).Scan(&columns)
	if err != nil {
		return nil, fmt.Errorf("read partition keys: %w", err)
	}
	return columns, nil
}

// Named returns the OIDs of the existing tables and partitions with these schema.table names.
func Named(ctx context.Context, conn *pgx.Conn, names []string) (map[string]uint32, error) {
	rows := postgres.Query(ctx, conn, `
SELECT n.nspname || '.' || c.relname, c.oid
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.relkind IN ('r', 'p') AND n.nspname || '.' || c.relname = ANY ($1::text[])`, names)
	tables, err := collectMap[string, uint32](rows)
	if err != nil {
		return nil, fmt.Errorf("look up tables by name: %w", err)
	}
	return tables, nil
}

// Partitions returns the tables below a partitioned table, on any level.
func Partitions(ctx context.Context, conn *pgx.Conn, oid uint32) ([]uint32, error) {
	return partitionsBy(ctx, conn, `SELECT relid::oid FROM `+PartitionTreeSQL("$1::oid")+` t WHERE relid <> $1::oid`,
		oid)
}

// PartitionAncestors returns the tables that a table is a partition of, on any level.
func PartitionAncestors(ctx context.Context, conn *pgx.Conn, oid uint32) ([]uint32, error) {
	return partitionsBy(ctx, conn, `SELECT relid::oid FROM pg_catalog.pg_partition_ancestors($1::oid)
  WHERE relid <> $1::oid`, oid)
}

func partitionsBy(ctx context.Context, conn *pgx.Conn, sql string, oid uint32) ([]uint32, error) {
	var list []uint32
	if err := postgres.QueryTable(ctx, conn, "SELECT ARRAY("+sql+")", oid).Scan(&list); err != nil {
		return nil, fmt.Errorf("read the partitions of table %d: %w", oid, err)
	}
	return list, nil
}

// GeneratedColumns returns the columns that default to a new value for each row, from a sequence or as a random
// UUID.
func GeneratedColumns(ctx context.Context, conn *pgx.Conn, oid uint32) (columns []string, err error) {
	err = postgres.QueryTable(ctx, conn, `
SELECT coalesce(array_agg(a.attname::text ORDER BY a.attnum), '{}')
  FROM pg_catalog.pg_attribute a
  LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
 WHERE a.attrelid = $1::oid AND a.attnum > 0 AND NOT a.attisdropped
   AND (a.attidentity <> '' OR `+defaultSQL+` ~ '(^|\.)(nextval|gen_random_uuid|uuid_generate_v[14]|uuidv[47])\(')`,
		oid).Scan(&columns)
	if err != nil {
		return nil, fmt.Errorf("read the generated columns of table %d: %w", oid, err)
	}
	return columns, nil
}
