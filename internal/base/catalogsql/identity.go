package catalogsql

// HasIdentity is true if PostgreSQL accepts the table's replica identity for a published UPDATE or DELETE. From
// PostgreSQL 18 on, FULL does not work with a virtual generated column.
func HasIdentity(table string) string {
	return `CASE WHEN ` + table + `.relreplident = 'f'
  THEN NOT EXISTS (SELECT FROM pg_catalog.pg_attribute a
                    WHERE a.attrelid = ` + table + `.oid AND a.attgenerated = 'v' AND NOT a.attisdropped)
  ELSE EXISTS (SELECT FROM pg_catalog.pg_index i
                WHERE i.indrelid = ` + table + `.oid AND ` + UniqueIndex + ` AND ` + IdentityIndex(table) + `) END`
}
