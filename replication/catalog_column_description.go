package replication

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
)

// ColumnDescription is what the catalog adds to a column of a Relation.
type ColumnDescription struct {
	Type     string // as in SQL; empty if the type was dropped
	Nullable bool   // it exists, and a row may have NULL there
	Newer    bool   // it was altered or dropped after the change, so it may have been nullable then
	// Added, if not nil, is its text in the rows that predate it. DescribeColumns leaves that to its caller.
	Added *string `db:"-"`
}

// DescribeColumns returns a description of each column of a change's relation.
func DescribeColumns(ctx context.Context, conn *Conn, c *Change) ([]ColumnDescription, error) {
	var (
		names []string
		types []uint32
		mods  []int32
		xid   *uint32
	)
	for _, column := range c.Relation.Columns {
		names, types, mods = append(names, column.Name), append(types, column.TypeOID), append(mods, column.TypeMod)
	}
	if c.Txn != nil {
		xid = new(uint32(c.Txn.XID))
	}
	rows := postgres.Query(ctx, conn, `
SELECT coalesce(nullif(pg_catalog.format_type(c.type, c.mod), '???'), ''), `+catalogsql.HasNoNull("a")+` IS FALSE,
       a.attnum IS NULL OR (pg_catalog.age(a.xmin) BETWEEN 0 AND pg_catalog.age($5::xid) - 1) IS TRUE
  FROM unnest($2::text[], $3::oid[], $4::int4[]) WITH ORDINALITY c (name, type, mod, n)
  LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = $1::oid AND a.attname = c.name
 ORDER BY c.n`, c.Relation.OID, names, types, mods, xid)
	return pgx.CollectRows(rows, pgx.RowToStructByPos[ColumnDescription])
}
