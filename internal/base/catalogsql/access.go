package catalogsql

// MaySelect is true if a role may use the schema of c, a row of pg_class, and select from the whole table. Column
// privileges are not enough for LOCK TABLE. role is an expression for the role's name or OID.
//
// The functions return NULL for a table that was dropped after the statement's snapshot. That is no missing right.
func MaySelect(role string) string {
	return `((pg_catalog.has_schema_privilege(` + role + `, c.relnamespace, 'USAGE')
         AND pg_catalog.has_table_privilege(` + role + `, c.oid, 'SELECT')) IS NOT FALSE)`
}
