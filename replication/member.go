package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Members is the result of ReadMembers.
type Members struct {
	Poll checkpoint.CatalogPoll
	List map[uint32]checkpoint.Member // the requested tables that exist, by OID
}

// ReadMembers reads how the tables are published, in one query. slot is only used to read the end of the WAL.
func ReadMembers(
	ctx context.Context, conn *pgx.Conn, slot string, publications []string, tables []uint32,
) (Members, error) {
	var wal WAL
	var rows pgx.Rows
	err := postgres.Together(ctx, conn, func() (err error) {
		wal, err = ReadWAL(ctx, conn, slot) // first, so that the result is valid at least up to this LSN
		return err
	}, func() error {
		rows = postgres.Query(ctx, conn, membersSQL(ServerMajor(conn.PgConn())), tables, publications)
		return nil // ForEachRow returns the error
	})
	if err != nil {
		return Members{}, err
	}
	var (
		horizon uint64
		m       checkpoint.Member
		numbers []uint32
		sends   []string
	)
	list := make(map[uint32]checkpoint.Member, len(tables))
	columns := []any{
		&horizon, &m.OID, &numbers, &sends, &m.Constraint, &m.Key, &m.Unlogged, &m.Columns, &m.Types, &m.Enums,
		&m.File,
	}
	_, err = pgx.ForEachRow(rows, columns, func() error {
		if m.OID != 0 {
			m.Entries = entriesOf(numbers, sends)
			list[m.OID] = m // pgx allocates new slices for each row
		}
		return nil
	})
	if err != nil {
		return Members{}, fmt.Errorf("read how tables are published: %w", err)
	}
	poll := checkpoint.CatalogPoll{LSN: wal.End, At: wal.Now, Horizon: checkpoint.XID(horizon)}
	return Members{Poll: poll, List: list}, nil
}

// entriesOf converts two columns of membersSQL. Each entry has six numbers and one element of sends.
func entriesOf(numbers []uint32, sends []string) (entries []checkpoint.Entry) {
	for i, operations := range sends {
		n := numbers[6*i:]
		entries = append(entries, checkpoint.Entry{
			Publication: n[0], Options: n[1], Owner: n[2], Row: n[3], Added: n[4], Moved: n[5], Sends: operations,
		})
	}
	return entries
}

// membersSQL has the parameters tables and publications. It returns a row per table, or one row with the OID 0.
//
// A table's key is its record key: the primary key, or the index of REPLICA IDENTITY USING INDEX. For a partitioned
// table, only leaves that no longer have their original file count, so a new partition changes nothing.
func membersSQL(major int) string {
	schemas, row, added, inSchema := "", "r.oid", "r.xmin", ""
	if major >= 15 {
		schemas = " LEFT JOIN pg_catalog.pg_publication_namespace n ON n.pnpubid = p.oid AND n.pnnspid = l.relnamespace"
		row, added, inSchema = "coalesce(r.oid, n.oid)", "coalesce(r.xmin, n.xmin)", " OR n.oid IS NOT NULL"
	}
	return `
WITH RECURSIVE rel AS MATERIALIZED (
  SELECT c.oid, c.relnamespace, c.relkind, c.relispartition, c.relreplident, c.relfilenode
    FROM pg_catalog.pg_class c WHERE c.oid = ANY ($1::oid[])
), line AS (
  SELECT oid, oid AS ancestor, relnamespace, 0::int8 AS attached FROM rel
   UNION ALL
  SELECT r.oid, a.relid, c.relnamespace,
         (SELECT coalesce(sum(i.xmin::text::int8), 0)::int8 FROM pg_catalog.pg_inherits i WHERE i.inhrelid IN (
            SELECT pg_catalog.pg_partition_ancestors(r.oid) EXCEPT SELECT pg_catalog.pg_partition_ancestors(a.relid)))
    FROM rel r CROSS JOIN LATERAL pg_catalog.pg_partition_ancestors(r.oid) a
    JOIN pg_catalog.pg_class c ON c.oid = a.relid
   WHERE r.relispartition AND a.relid <> r.oid
), entry AS (
  SELECT l.oid, array_agg(ARRAY[p.oid, p.xmin::text::oid, p.pubowner, coalesce(` + row + `, 0),
           ((coalesce(` + added + `::text, '0')::int8 + l.attached) & 4294967295)::oid,
           CASE WHEN r.oid IS NOT NULL OR p.puballtables THEN 0 ELSE (
             SELECT coalesce(max(d.xmin::text::int8), 0)::oid FROM pg_catalog.pg_depend d
              WHERE d.classid = 'pg_catalog.pg_class'::regclass AND d.objid = l.ancestor
                AND d.refclassid = 'pg_catalog.pg_namespace'::regclass) END]
           ORDER BY p.oid, ` + row + `) AS numbers,
         array_agg(CASE WHEN p.pubinsert THEN 'i' ELSE '' END || CASE WHEN p.pubupdate THEN 'u' ELSE '' END ||
                   CASE WHEN p.pubdelete THEN 'd' ELSE '' END || CASE WHEN p.pubtruncate THEN 't' ELSE '' END
           ORDER BY p.oid, ` + row + `) AS sends
    FROM line l CROSS JOIN pg_catalog.pg_publication p
    LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = l.ancestor` + schemas + `
   WHERE p.pubname = ANY ($2::name[]) AND (p.puballtables AND l.ancestor = l.oid OR r.oid IS NOT NULL` + inSchema + `)
   GROUP BY l.oid
), identity AS (
  SELECT r.oid, CASE WHEN i.indisprimary THEN (
           SELECT oid FROM pg_catalog.pg_constraint WHERE conrelid = r.oid AND contype = 'p') END AS con,
         ARRAY(` + keyColumnsSQL + `) AS columns
    FROM rel r JOIN pg_catalog.pg_index i ON i.indrelid = r.oid AND i.indisvalid
     AND ` + catalogsql.KeyIndex("r") + `
), ` + enumsSQL + `, ` + unloggedSQL + `
SELECT h.horizon, coalesce(r.oid, 0), e.numbers, e.sends, coalesce(k.con, 0), k.columns, u.list,
       coalesce(` + columnsSQL + `, ''), coalesce(` + typesSQL + `, ''), enums.list,
       CASE WHEN r.relkind <> 'p' THEN r.relfilenode::text ELSE (
         SELECT pg_catalog.md5(coalesce(string_agg(c.relfilenode::text, ',' ORDER BY c.relfilenode)
                  FILTER (WHERE c.relfilenode <> c.oid), ''))
           FROM ` + PartitionTreeSQL("r.oid") + ` t JOIN pg_catalog.pg_class c ON c.oid = t.relid
          WHERE t.isleaf) END
  FROM (SELECT pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())::text::int8 OFFSET 0) h (horizon)
  LEFT JOIN (rel r LEFT JOIN entry e ON e.oid = r.oid LEFT JOIN identity k ON k.oid = r.oid
             LEFT JOIN enums ON enums.oid = r.oid LEFT JOIN unlogged u ON u.oid = r.oid) ON true`
}

// Difference is the reason why a table's topic may not match its rows, such as changes that the stream missed.
type Difference string

// The differences. Checkpoints store these values as identifiers, so they never change.
const (
	DifferenceNone      Difference = ""
	DifferenceTable     Difference = "another table has taken its name"
	DifferenceLeft      Difference = "it was not captured for a while"
	DifferencePublished Difference = "it was taken out of the publication and added again, " +
		"or the publication was altered"
	DifferenceKey Difference = "its primary key or replica identity was changed, " +
		"and with it the keys of its records"
	DifferenceRenamed   Difference = "it was written to while it had another name"
	DifferenceRewritten Difference = "an ALTER TABLE rewrote its rows"
	DifferenceUnlogged  Difference = "it or one of its partitions was unlogged for a while"
	DifferenceColumn    Difference = "a column has taken the name of another column"
	DifferenceEnum      Difference = "an enum value was renamed"
	DifferenceSharedKey Difference = "two rows may have had the same deferrable key for a moment " +
		"(a key that is not deferrable avoids this; see source.keys)"
)

// JudgeMember compares a table's membership at an earlier catalog poll with the current one. DifferenceNone means
// that the stream has every change in between. With DifferenceRewritten, a truncate in the stream explains the new
// file if it has the 32-bit xid rewrite. That is 0 if a column was altered, which may have followed the truncate.
func JudgeMember(
	ctx context.Context, conn *pgx.Conn, old, now checkpoint.Member, before checkpoint.CatalogPoll,
) (d Difference, rewrite uint32, err error) {
	d = CompareMembers(old, now)
	if now.Outbox {
		// The rows of a new outbox table are read anyway, and later changes to its rows do not matter.
		if !old.Outbox || d == DifferenceTable {
			return DifferenceNone, 0, nil
		}
		if d == DifferenceKey {
			d = DifferenceNone
		}
	}
	if d != DifferenceNone {
		return d, 0, nil
	}
	if renamed, err := labelRenamed(ctx, conn, old.Enums, now.Enums); err != nil || renamed {
		return DifferenceEnum, 0, err
	}
	if old.File == now.File || old.File == "" {
		return DifferenceNone, 0, nil
	}
	if !now.Outbox {
		switch r, err := ReadRewrite(ctx, conn, now.OID, before); {
		case err != nil, !r.Kept && r.altered:
			return DifferenceRewritten, 0, err
		case !r.Kept:
			return DifferenceRewritten, r.XID, nil
		}
	}
	found, err := wasSetLogged(ctx, conn, now.OID, before)
	if err == nil && !found && now.Outbox {
		found, err = mayBeSetLogged(ctx, conn, now.OID, before)
	}
	switch {
	case err != nil, !found:
		return DifferenceNone, 0, err
	case ServerMajor(conn.PgConn()) >= 19 && !now.Outbox:
		// REPACK (CONCURRENTLY) leaves the same trace as SET LOGGED, and changes no row. Only a comparison can tell.
		return DifferenceRewritten, 0, nil
	}
	return DifferenceUnlogged, 0, nil
}

// CompareMembers is JudgeMember without the files and enums, which need queries.
func CompareMembers(old, now checkpoint.Member) Difference {
	switch {
	case old.OID != now.OID:
		return DifferenceTable
	case old.Left != nil:
		return DifferenceLeft
	case old.Entries == nil: // nothing is known
		return DifferenceNone
	case !unbroken(old.Entries, now.Entries, now.Outbox):
		return DifferencePublished
	case !containsAll(now.Unlogged, old.Unlogged):
		return DifferenceUnlogged
	case old.Constraint != now.Constraint || !slices.Equal(old.Key, now.Key) || !slices.Equal(old.Implied, now.Implied):
		return DifferenceKey
	}
	if _, reused := MergeColumns(old.Columns, now.Columns); reused {
		return DifferenceColumn
	}
	return DifferenceNone
}

// unbroken reports whether each currently published operation has been published continuously by some entry.
// Only inserts count for an outbox table.
func unbroken(old, now []checkpoint.Entry, outbox bool) bool {
	for _, e := range now {
		for _, op := range e.Sends {
			kept := func(n checkpoint.Entry) bool {
				return strings.ContainsRune(n.Sends, op) && slices.ContainsFunc(old, func(o checkpoint.Entry) bool {
					return strings.ContainsRune(o.Sends, op) && sameEntry(o, n)
				})
			}
			if (op == 'i' || !outbox) && !slices.ContainsFunc(now, kept) {
				return false
			}
		}
	}
	return true
}

// sameEntry reports whether an entry is unchanged. A change of owner explains a new version of the publication's
// row.
func sameEntry(a, b checkpoint.Entry) bool {
	return a.Publication == b.Publication && a.Row == b.Row && a.Added == b.Added &&
		(a.Moved == b.Moved || a.Moved == 0) &&
		(a.Options == b.Options || a.Owner != b.Owner)
}
