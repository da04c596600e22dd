package catalogsql

// From PostgreSQL 18 on, NOT NULL ... NOT VALID sets attnotnull although the rows that exist may have NULL. So a query
// must choose between two questions. In these fragments, the argument names a row of pg_attribute.

// RejectsNull is true if no INSERT or UPDATE can leave NULL in the column. It says nothing about older rows.
func RejectsNull(column string) string { return column + `.attnotnull` }

// HasNoNull is true if no row has NULL in the column. Keys, orders and comparisons need that.
func HasNoNull(column string) string {
	return `(` + RejectsNull(column) + ` AND NOT EXISTS (` + NotNullConstraint(column) + ` AND NOT nn.convalidated))`
}

// NotNullConstraint is a query for nn, the column's NOT NULL in pg_constraint. Before PostgreSQL 18 there is none.
func NotNullConstraint(column string) string {
	return `SELECT FROM pg_catalog.pg_constraint nn
  WHERE nn.conrelid = ` + column + `.attrelid AND nn.contype = 'n' AND nn.conkey[1] = ` + column + `.attnum`
}
