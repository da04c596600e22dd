package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/postgres"
)

// columnsSQL is checkpoint.Member.Columns of table r, without former names.
const columnsSQL = `(
  SELECT string_agg(CASE WHEN a.attisdropped THEN ''
    ELSE encode(decode(left(md5(a.attname::text), 6), 'hex'), 'base64') END,
                    ',' ORDER BY a.attnum)
    FROM pg_catalog.pg_attribute a WHERE a.attrelid = r.oid AND a.attnum > 0)`

// typesSQL is checkpoint.Member.Types of table r. The numbers are the OIDs of int2, int4, int8, their arrays, text,
// varchar, their arrays, uuid and the default collation. A domain counts as its base type.
const typesSQL = `(
  SELECT string_agg(CASE WHEN a.attisdropped THEN ''
    WHEN b.oid IN (21, 23, 20) THEN 'i' || a.attlen
    WHEN b.oid IN (1005, 1007, 1016) THEN 'I' || b.oid
    WHEN b.oid IN (25, 1043) THEN 's' || coalesce('/' || nullif(a.attcollation, 100), '')
    WHEN b.oid IN (1009, 1015) THEN 'S' || coalesce('/' || nullif(a.attcollation, 100), '')
    WHEN b.oid = 2950 OR t.typcategory IN ('S', 'E') THEN 's' || b.oid || coalesce('/' || nullif(a.attcollation, 0), '')
    ELSE b.oid || coalesce('.' || nullif(greatest(a.atttypmod, t.typtypmod), -1), '') END, ',' ORDER BY a.attnum)
    FROM pg_catalog.pg_attribute a LEFT JOIN LATERAL (SELECT typcategory, typbasetype, typtypmod FROM pg_catalog.pg_type
           WHERE oid = a.atttypid AND a.atttypid >= 16384 OFFSET 0) t ON true,
         LATERAL (SELECT coalesce(nullif(t.typbasetype, 0), a.atttypid)) b (oid)
   WHERE a.attrelid = r.oid AND a.attnum > 0)`

// MergeColumns adds the current column names to the former ones; both are a checkpoint.Member.Columns. reused reports
// that a column has taken another one's name. Earlier records then hold the other column's values under that name.
func MergeColumns(old, now string) (merged string, reused bool) {
	if old == now || now == "" {
		return now, false
	}
	former, names := strings.Split(old, ","), strings.Split(now, ",")
	for i, name := range names {
		own := ""
		if i < len(former) {
			own = former[i]
		}
		if !strings.Contains(own, name) {
			reused = reused || strings.Contains(old, name)
			own += name
		}
		names[i] = own
	}
	return strings.Join(names, ","), reused
}

// labelsSQL aggregates the pg_enum rows e of one type to an element of checkpoint.Member.Enums. RENAME VALUE changes a
// row's xmin, so this also reveals a label that was renamed and renamed back.
const labelsSQL = `e.enumtypid || ':' || count(*) || ':' || sum(e.xmin::text::int8)`

// enumsSQL continues the WITH list of membersSQL. It finds the enums in the columns of rel, also inside arrays,
// domains, composite types and ranges.
const enumsSQL = `
used (oid, type) AS (
  SELECT attrelid, atttypid FROM pg_catalog.pg_attribute WHERE attrelid = ANY ($1::oid[]) AND atttypid >= 16384
   UNION
  SELECT u.oid, part.type FROM used u JOIN pg_catalog.pg_type t ON t.oid = u.type, LATERAL (
     VALUES (t.typelem), (t.typbasetype)
      UNION ALL SELECT atttypid FROM pg_catalog.pg_attribute WHERE attrelid = t.typrelid
      UNION ALL SELECT rngsubtype FROM pg_catalog.pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) part (type)
   WHERE part.type >= 16384
), enums AS (
  SELECT u.oid, array_agg(l.labels ORDER BY u.type) AS list
    FROM used u JOIN (SELECT e.enumtypid, ` + labelsSQL + `
      FROM pg_catalog.pg_enum e GROUP BY 1) l (type, labels) USING (type)
   GROUP BY u.oid
)`

// labelRenamed reports whether a value was renamed in an enum that a table still uses. Added values do not count. They
// have higher OIDs than the old ones, or lower ages. Either counter may have wrapped around.
func labelRenamed(ctx context.Context, conn *pgx.Conn, old, now []string) (renamed bool, err error) {
	if len(old) == 0 || slices.Equal(old, now) {
		return false, nil
	}
	oldest := func(order string) string {
		return `(SELECT ` + labelsSQL + ` FROM (
  SELECT enumtypid, xmin FROM pg_catalog.pg_enum WHERE enumtypid = split_part(o, ':', 1)::oid
   ORDER BY ` + order + ` LIMIT split_part(o, ':', 2)::int) e GROUP BY e.enumtypid)`
	}
	err = postgres.QueryRow(ctx, conn, `
SELECT EXISTS (
  SELECT FROM unnest($1::text[]) o JOIN unnest($2::text[]) n ON split_part(o, ':', 1) = split_part(n, ':', 1) AND o <> n
   WHERE o <> `+oldest("oid")+` AND o <> `+oldest("age(xmin) DESC")+`)`, old, now).Scan(&renamed)
	if err != nil {
		return false, fmt.Errorf("compare enum labels: %w", err)
	}
	return renamed, nil
}
