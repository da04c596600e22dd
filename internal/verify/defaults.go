package verify

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/replication"
)

// defaults returns, by quoted column name, the value of each added column in rows that predate it. These values are
// not in the WAL, so no record has them. VACUUM FULL writes them into the rows and forgets them. If the checkpoint
// lacks one too, a constant default stands in. A keyless row is matched whole, so it needs the one right value.
func (c *tablePass) defaults(ctx context.Context) (map[string][]byte, error) {
	texts, err := c.addedTexts(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the defaults of %s: %w", c.table, err)
	}
	if len(texts) == 0 {
		return nil, nil
	}
	tuple := make(replication.Tuple, len(c.rel.Columns))
	for i, column := range c.rel.Columns {
		tuple[i].Kind = replication.ValueNull
		if text, ok := texts[column.Name]; ok {
			tuple[i] = replication.Value{Kind: replication.ValueText, Text: []byte(text)}
		}
	}
	encoded, err := c.form.AppendRow(nil, tuple)
	if err != nil {
		return nil, fmt.Errorf("encode the defaults of %s: %w", c.table, err)
	}
	defaults := map[string][]byte{}
	m := fold.Object(encoded)
	for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
		if !fold.IsNull(v) {
			defaults[string(name)] = v
		}
	}
	c.spelling.values(defaults)
	return defaults, nil
}

// Defaults implements Database. It locks no table: pg_partition_tree would lock the partitions, and pg_get_expr with an
// OID then their root, which deadlocks with a migration.
func (d database) Defaults(ctx context.Context, table uint32, constants bool) (map[string]string, error) {
	rows, _ := d.Query(ctx, `
SELECT DISTINCT ON (a.attname) a.attname::text, CASE
       WHEN a.atthasmissing THEN (a.attmissingval::text::text[])[1]
       WHEN d.e ~ '^[0-9.]+$' THEN d.e
       WHEN d.e IN ('true', 'false') THEN left(d.e, 1)
       ELSE replace(substring(d.e FROM $r$^'((?:[^']|'')*)'::[^']+$$r$), $$''$$, $$'$$) END
  FROM pg_catalog.pg_attribute a
  LEFT JOIN LATERAL (SELECT pg_catalog.pg_get_expr(adbin, 0) AS e FROM pg_catalog.pg_attrdef
                      WHERE adrelid = a.attrelid AND adnum = a.attnum AND adbin::text LIKE '{CONST %') d ON $2
 WHERE a.attrelid = ANY ($1::pg_catalog.oid ||
         ARRAY(SELECT relid FROM `+replication.PartitionTreeSQL("$1::pg_catalog.oid")+` t))
   AND (a.atthasmissing OR d.e IS NOT NULL) AND NOT a.attisdropped
 ORDER BY a.attname, a.atthasmissing DESC`, table, constants) // ForEachRow returns the error
	texts := map[string]string{}
	var name string
	var text *string
	_, err := pgx.ForEachRow(rows, []any{&name, &text}, func() error {
		if text != nil {
			texts[name] = *text
		}
		return nil
	})
	return texts, err
}
