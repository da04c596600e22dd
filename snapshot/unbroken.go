package snapshot

import (
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// never replaces an xid in the result of unbrokenSQL if a publication omits inserts or updates, or if the table's
// rows may have no xmin.
const never = "never"

// heap is the access method of tables whose rows have an xmin.
const heap = "2"

// unbrokenSQL returns an expression that lists the xmins of the catalog rows that define and publish the table. The
// query must start with publishedSQL for this table.
//
// Adding a table to a publication again writes a new row. So does a rewrite, which changes the table's file.
// ANALYZE, VACUUM and CREATE INDEX update in place. For a partitioned table, every partition and its attachment are
// included.
func unbrokenSQL(major int) string {
	schemas := ""
	if major >= 15 {
		schemas = `
          UNION ALL SELECT s.xmin::text FROM pub b JOIN pg_catalog.pg_class c ON c.oid = b.ancestor
                      JOIN pg_catalog.pg_publication_namespace s ON s.pnpubid = b.pub AND s.pnnspid = c.relnamespace`
	}
	return `
       (WITH tree AS (
          SELECT relid::pg_catalog.oid FROM pg_catalog.pg_partition_tree($1)
          UNION SELECT relid::pg_catalog.oid FROM pg_catalog.pg_partition_ancestors($1)
          UNION SELECT $1
        )
        SELECT string_agg(x, ' ') FROM (
          SELECT CASE WHEN p.pubinsert AND p.pubupdate THEN p.xmin::text ELSE '` + never + `' END AS x
            FROM pub b JOIN pg_catalog.pg_publication p ON p.oid = b.pub
          UNION ALL SELECT r.xmin::text FROM pub b
                      JOIN LATERAL (SELECT xmin FROM pg_catalog.pg_publication_rel
                                     WHERE prrelid = b.ancestor AND prpubid = b.pub OFFSET 0) r ON true` + schemas + `
          UNION ALL SELECT CASE WHEN c.relkind = 'p' OR c.relam = ` + heap + `
                                THEN c.xmin::text ELSE '` + never + `' END
                      FROM pg_catalog.pg_class c WHERE c.oid = ANY (ARRAY(TABLE tree))
          UNION ALL SELECT i.xmin::text FROM tree t JOIN pg_catalog.pg_inherits i ON i.inhrelid = t.relid
        ) AS l)`
}

// unbroken reports whether since sees all of these 32-bit xids. next is the first unassigned xid.
func unbroken(xmins string, since MVCC, next checkpoint.XID) bool {
	list := strings.Fields(xmins)
	for _, text := range list {
		x, err := strconv.ParseUint(text, 10, 32)
		if err != nil || !since.Sees(widenXmin(uint32(x), next)) {
			return false
		}
	}
	return len(list) > 0
}
