package scaffold

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/survey"
	"github.com/walrelay/walrelay/replication"
)

// sourcesSQL lists the columns that each generated column is computed from. Before PostgreSQL 15, the column itself
// depends on them. From then on, its expression does.
const sourcesSQL = `
SELECT a.attrelid, a.attname::text, s.attname::text
  FROM pg_catalog.pg_attribute a
  JOIN pg_catalog.pg_attrdef e ON (e.adrelid, e.adnum) = (a.attrelid, a.attnum)
  JOIN pg_catalog.pg_depend d ON (d.refclassid, d.refobjid) = ('pg_catalog.pg_class'::regclass, a.attrelid)
   AND (d.classid, d.objid, d.objsubid) IN (('pg_catalog.pg_attrdef'::regclass, e.oid, 0),
                                            ('pg_catalog.pg_class'::regclass, a.attrelid, a.attnum))
  JOIN pg_catalog.pg_attribute s ON (s.attrelid, s.attnum) = (a.attrelid, d.refobjsubid)
 WHERE a.attgenerated <> ''`

// markGenerated marks each column that is generated from a secret as one. It does so even if PostgreSQL cannot publish
// that column yet, because the file outlasts an upgrade.
func markGenerated(ctx context.Context, conn *replication.Conn, columns map[uint32][]survey.Column) error {
	rows, err := conn.Query(ctx, sourcesSQL)
	if err == nil {
		var table uint32
		var generated, source string
		_, err = pgx.ForEachRow(rows, []any{&table, &generated, &source}, func() error {
			own := columns[table]
			at := slices.IndexFunc(own, func(c survey.Column) bool { return c.Name == generated })
			if at >= 0 && slices.ContainsFunc(own, func(c survey.Column) bool { return c.Name == source && c.Secret }) {
				own[at].Secret = true
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("read the sources of generated columns: %w", err)
	}
	return nil
}
