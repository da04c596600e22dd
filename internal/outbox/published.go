package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// markTime is what marking writes to a timestamp.
const markTime = "pg_catalog.now()"

// markColumn is what the catalog has about a column that may mark published rows.
type markColumn struct {
	name     string
	typeName string // as declared
	base     uint32 // OID of the type, or of a domain's base type
	domain   bool
	text     bool
	labels   []string // of an enum
	required bool     // a new row cannot have NULL
	notNull  bool     // no row has NULL
	initial  string   // the expression of its default; empty for none and for NULL
	readable bool     // the role may select it

	domainDefault bool // its type has a default
}

// readMarkColumn describes a column. It takes no lock. found is false if the table has no such column.
func readMarkColumn(
	ctx context.Context, conn *pgx.Conn, oid uint32, name string,
) (c markColumn, found bool, err error) {
	c.name = name
	err = postgres.QueryTable(ctx, conn, `
WITH RECURSIVE a AS (
  SELECT * FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attname = $2 AND attnum > 0 AND NOT attisdropped
), chain(oid) AS (
  SELECT atttypid FROM a
  UNION ALL SELECT (SELECT typbasetype FROM pg_catalog.pg_type WHERE oid = chain.oid) FROM chain WHERE chain.oid <> 0
)
SELECT pg_catalog.format_type(a.atttypid, a.atttypmod), t.oid, t.oid <> a.atttypid, t.typcategory = 'S',
       ARRAY(SELECT enumlabel::text FROM pg_catalog.pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
       `+catalogsql.RejectsNull("a")+`, `+catalogsql.HasNoNull("a")+`,
       CASE WHEN a.attgenerated <> '' THEN 'a generated value'
         ELSE coalesce(regexp_replace(pg_catalog.pg_get_expr(d.adbin, 0), '^NULL(::.*)?$', ''), '') END,
       has_column_privilege(a.attrelid, a.attnum, 'SELECT') AND has_schema_privilege(r.relnamespace, 'USAGE'),
       (SELECT typdefault IS NOT NULL FROM pg_catalog.pg_type WHERE oid = a.atttypid)
  FROM a JOIN pg_catalog.pg_class r ON r.oid = $1
  LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = $1 AND d.adnum = a.attnum
  JOIN pg_catalog.pg_type t ON t.oid = ANY (ARRAY(TABLE chain)) AND t.typtype <> 'd'`, oid, name).
		Scan(&c.typeName, &c.base, &c.domain, &c.text, &c.labels, &c.required, &c.notNull, &c.initial, &c.readable,
			&c.domainDefault)
	if errors.Is(err, pgx.ErrNoRows) {
		return c, false, nil
	}
	if err != nil {
		return c, false, fmt.Errorf("describe column %s of table %d: %w", name, oid, err)
	}
	return c, true, nil
}

// integerBits returns the size of an integer column, or 0 for another type.
func (c *markColumn) integerBits() int {
	return map[uint32]int{pgtype.Int2OID: 16, pgtype.Int4OID: 32, pgtype.Int8OID: 64}[c.base]
}

// constantDefault matches a constant as pg_get_expr prints it: 0, true, 'new'::text or (0)::smallint.
var constantDefault = regexp.MustCompile(`^\(*(?:'((?:[^']|'')*)'|(\w+))(?:\)*::[^']*)?$`)

// newValue returns the column's default as PostgreSQL prints the value. ok is false unless it is a constant.
func (c *markColumn) newValue() (text string, ok bool) {
	m := constantDefault.FindStringSubmatch(c.initial)
	if m == nil {
		return "", false
	}
	text, err := c.parse(strings.ReplaceAll(m[1], "''", "'") + m[2])
	return text, err == nil
}

// parse converts a configured value to the text that PostgreSQL prints for it, without the padding of char(n).
func (c *markColumn) parse(value string) (string, error) {
	switch {
	case c.base == pgtype.BoolOID:
		b, err := strconv.ParseBool(value)
		if err != nil {
			return "", fmt.Errorf("%q is neither true nor false", value)
		}
		return strconv.FormatBool(b)[:1], nil
	case c.integerBits() > 0:
		n, err := strconv.ParseInt(value, 10, c.integerBits())
		if err != nil {
			return "", fmt.Errorf("%q is not a value of type %s", value, c.typeName)
		}
		return strconv.FormatInt(n, 10), nil
	case c.base == pgtype.BPCharOID:
		return strings.TrimRight(value, " "), nil
	case !c.text && !slices.Contains(c.labels, value):
		return "", fmt.Errorf("enum %s has no label %q, only %s", c.typeName, value, quoteAll(c.labels))
	}
	return value, nil
}

// readPublished sets the table's mark as its entry describes it under published.
func (t *Table) readPublished(ctx context.Context, conn *replication.Conn, o *outbox.Options) error {
	p := o.Published
	c, found, err := readMarkColumn(ctx, conn, t.OID, p.Column)
	switch {
	case err != nil:
		return err
	case found:
		err = t.setMark(&c, p.Value, p.Also)
	default:
		err = fmt.Errorf("the table has no column %q", p.Column)
	}
	if err == nil {
		return nil
	}
	return NoMark(&checkpoint.Refusal{
		What: fmt.Sprintf("published does not fit outbox table %s: %v", t.String(), err),
		Risk: "published rows could not be distinguished from pending rows",
		Remedy: "correct published in its outbox entry: {column: NAME} for a timestamp or a boolean, " +
			"{column: NAME, value: VALUE} for a text, an enum or an integer",
	})
}

// setMark makes c the table's mark. Marking writes value. It and also count as published.
func (t *Table) setMark(c *markColumn, value string, also []string) error {
	column := pgx.Identifier{c.name}.Sanitize()
	t.Mark, t.Values, t.padded = c.name, nil, c.base == pgtype.BPCharOID
	switch {
	case c.base == pgtype.TimestampOID, c.base == pgtype.TimestamptzOID:
		if value != "" {
			return fmt.Errorf("column %q is a timestamp, which takes no value", c.name)
		}
		if c.required || c.initial != "" {
			return fmt.Errorf("column %q is NOT NULL or has a default, so a new row would count as published", c.name)
		}
		t.Pending, t.Published = column+" IS NULL", markTime
		return nil
	case c.base == pgtype.BoolOID:
		value = cmp.Or(value, "true")
	case !c.text && c.integerBits() == 0 && len(c.labels) == 0:
		return fmt.Errorf("column %q has the type %s, which cannot be a mark", c.name, c.typeName)
	case value == "":
		return fmt.Errorf("column %q has the type %s, which needs a value", c.name, c.typeName)
	}
	if c.domain && len(c.labels) > 0 {
		column += "::pg_catalog.text" // a domain over an enum has no equality operator
	}
	var conditions []string
	for _, v := range slices.Concat([]string{value}, also) {
		text, err := c.parse(v)
		if err != nil {
			return err
		}
		if initial, ok := c.newValue(); ok && initial == text {
			return fmt.Errorf("column %q has the default %q, so a new row would count as published", c.name, v)
		}
		t.Values = append(t.Values, text)
		conditions = append(conditions, c.differs(column, text))
	}
	t.Pending, t.Published = strings.Join(conditions, " AND "), snapshot.Literal(t.Values[0])
	return nil
}

// differs returns the condition that the column does not have a value. It is never NULL. For a NOT NULL column it has
// the form of the usual partial indexes, such as WHERE NOT processed.
func (c *markColumn) differs(column, text string) string {
	switch {
	case !c.notNull:
		return column + " IS DISTINCT FROM " + snapshot.Literal(text)
	case c.base == pgtype.BoolOID && text == "t":
		return "NOT " + column
	}
	return column + " <> " + snapshot.Literal(text)
}

// quoteAll lists values for a message.
func quoteAll(values []string) string {
	quoted := make([]string, len(values))
	for i, v := range values {
		quoted[i] = fmt.Sprintf("%.40q", v)
	}
	return strings.Join(quoted, ", ")
}
