package catalogsql

// MaySelect is true if a role may use the schema of c, a row of pg_class, and select from the whole table. Column
// privileges are not enough for LOCK TABLE. role is an expression for the role's name or OID.
//
// The functions return NULL for a table that was dropped after the statement's snapshot. That is no missing right.
func MaySelect(role string) string {
	return `((pg_catalog.has_schema_privilege(` + role + `, c.relnamespace, 'USAGE')
         AND pg_catalog.has_table_privilege(` + role + `, c.oid, 'SELECT')) IS NOT FALSE)`
}

// SelfAndAncestors returns a query for the OIDs of a table, and of all that it inherits from or is a partition of. oid is
// a SQL expression.
func SelfAndAncestors(oid string) string {
	return `WITH RECURSIVE up (oid) AS (SELECT ` + oid + `
    UNION SELECT h.inhparent FROM up JOIN pg_catalog.pg_inherits h ON h.inhrelid = up.oid) SELECT oid FROM up`
}

// FileXID is the oldest xmin of table c and its indexes. Whatever gives the table a new file also writes the rows of
// the indexes, which GRANT and most kinds of ALTER TABLE do not.
const FileXID = `(SELECT x.xmin FROM pg_class x
  WHERE x.oid = ANY (c.oid || ARRAY(SELECT indexrelid FROM pg_index WHERE indrelid = c.oid))
  ORDER BY age(x.xmin) DESC LIMIT 1)`

// HasTimescale is true if TimescaleDB is installed in the database.
const HasTimescale = `EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'timescaledb')`

// CompressedChunks follows FROM, and needs HasTimescale. Its rows have chunk_schema, chunk_name, hypertable_schema and
// hypertable_name.
const CompressedChunks = `timescaledb_information.chunks WHERE is_compressed`
