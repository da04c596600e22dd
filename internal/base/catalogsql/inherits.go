package catalogsql

// SelfAndAncestors returns a query for the OIDs of a table, and of all that it inherits from or is a partition of. oid is
// a SQL expression.
func SelfAndAncestors(oid string) string {
	return `WITH RECURSIVE up (oid) AS (SELECT ` + oid + `
    UNION SELECT h.inhparent FROM up JOIN pg_catalog.pg_inherits h ON h.inhrelid = up.oid) SELECT oid FROM up`
}
