// Package catalogsql has what catalog queries share: reading their results, and SQL fragments for rules that they must
// agree on. In those, i is a row of pg_index, and the argument names the row of pg_class that describes its table.
package catalogsql

// UniqueIndex is true if i keeps all rows of its table distinct at all times. PostgreSQL uses no other index as a
// replica identity.
const UniqueIndex = `i.indisunique AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL`

// IdentityIndex is true if the table's REPLICA IDENTITY refers to i. It is false for FULL and NOTHING. A deferrable
// primary key matches although PostgreSQL does not use it; add UniqueIndex to exclude that.
func IdentityIndex(table string) string {
	return `CASE ` + table + `.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident ELSE false END`
}

// KeyIndex is true if the columns of i are the key of the table's records, unless source.keys names others. That is
// the replica identity, or with FULL and NOTHING the primary key.
func KeyIndex(table string) string {
	return `CASE WHEN ` + table + `.relreplident IN ('f', 'n') THEN i.indisprimary ELSE i.indimmediate AND ` +
		IdentityIndex(table) + ` END`
}

// NeedsIdentity is true if the row p of pg_publication publishes updates or deletes of one of the tables, an expression
// of type oid[]. The entries of a publication FOR ALL TABLES are its exceptions. It needs PostgreSQL 15.
func NeedsIdentity(tables string) string {
	return `(p.pubupdate OR p.pubdelete) AND (
            p.puballtables <> EXISTS (
              SELECT FROM pg_catalog.pg_publication_rel WHERE prpubid = p.oid AND prrelid = ANY (` + tables + `))
            OR EXISTS (SELECT FROM pg_catalog.pg_publication_namespace s, pg_catalog.pg_class m
                        WHERE s.pnpubid = p.oid AND s.pnnspid = m.relnamespace AND m.oid = ANY (` + tables + `)))`
}

// HasIdentity is true if PostgreSQL accepts the table's replica identity for a published UPDATE or DELETE. From
// PostgreSQL 18 on, FULL does not work with a virtual generated column.
func HasIdentity(table string) string {
	return `CASE WHEN ` + table + `.relreplident = 'f'
  THEN NOT EXISTS (SELECT FROM pg_catalog.pg_attribute a
                    WHERE a.attrelid = ` + table + `.oid AND a.attgenerated = 'v' AND NOT a.attisdropped)
  ELSE EXISTS (SELECT FROM pg_catalog.pg_index i
                WHERE i.indrelid = ` + table + `.oid AND ` + UniqueIndex + ` AND ` + IdentityIndex(table) + `) END`
}
