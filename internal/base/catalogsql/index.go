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
