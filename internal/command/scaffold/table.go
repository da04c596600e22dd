package scaffold

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// Table is what Recognize knows about a table.
type Table struct {
	Schema, Name string
	Columns      []Column
	Key          []string    // the primary key
	Rows         [][]*string // a few rows; nil stands for NULL
	Unread       string      // why its rows could not be read, if so

	oid             uint32
	identity        replication.ReplicaIdentity
	keyOfPartitions bool // only they have Key
}

// Column is a column of a Table.
type Column struct {
	Name    string
	Type    uint32 // the base type of a domain; text for an enum
	NotNull bool
	Default string   // SQL
	Labels  []string // of an enum, or the texts in its CHECK constraints
	// Found lists distinct values of a column that may be a mark. For a timestamp they are true (not NULL) and false.
	Found []string
}

const (
	sampleRows  = 5
	scannedRows = 100_000 // for Column.Found
	maxFound    = 20
)

// newTable returns the names and types of a table's columns.
func newTable(rel *replication.Relation, typeOf outbox.TypeFunc) (*Table, error) {
	t := &Table{Schema: rel.Schema, Name: rel.Name, oid: rel.OID, identity: rel.Identity}
	for _, c := range rel.Columns {
		column := Column{Name: c.Name, Type: c.TypeOID}
		typ, err := typeOf(c.TypeOID)
		if err != nil {
			return nil, fmt.Errorf("look up the type of column %s of %s: %w", c.Name, t, err)
		}
		if typ != nil {
			if typ = typ.Underlying(); typ.Kind == format.KindEnum {
				column.Type, column.Labels = pgtype.TextOID, slices.Clone(typ.Labels)
			} else {
				column.Type = typ.OID
			}
		}
		t.Columns = append(t.Columns, column)
	}
	for _, i := range rel.PrimaryKey {
		t.Key = append(t.Key, rel.Columns[i].Name)
	}
	return t, nil
}

// String returns schema.table.
func (t *Table) String() string { return t.Schema + "." + t.Name }

var sqlString = regexp.MustCompile(`'([^']*)'`)

// readConstraints adds NOT NULL, defaults and the texts of CHECK constraints.
func (t *Table) readConstraints(ctx context.Context, conn *replication.Conn) error {
	rows := postgres.QueryTable(ctx, conn, `
SELECT a.attname::text, `+catalogsql.RejectsNull("a")+`, coalesce(pg_get_expr(d.adbin, d.adrelid), ''),
       coalesce((SELECT string_agg(pg_get_constraintdef(c.oid), ' ') FROM pg_catalog.pg_constraint c
                  WHERE c.conrelid = a.attrelid AND c.contype = 'c' AND c.conkey = ARRAY[a.attnum]), '')
  FROM pg_catalog.pg_attribute a
  LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped`, t.oid)
	var name, initial, checks string
	var notNull bool
	err := rows.ForEach([]any{&name, &notNull, &initial, &checks}, func() {
		if c := t.column(name); c != nil {
			if c.NotNull = notNull; !strings.HasPrefix(initial, "NULL::") {
				c.Default = initial
			}
			for _, m := range sqlString.FindAllStringSubmatch(checks, -1) {
				c.Labels = append(c.Labels, m[1])
			}
		}
	})
	if err != nil {
		return fmt.Errorf("read the columns of %s: %w", t, err)
	}
	return nil
}

// readRows adds Rows and Found. If the server refuses, as for a missing privilege, it sets Unread.
func (t *Table) readRows(ctx context.Context, conn *replication.Conn) error {
	table := pgx.Identifier{t.Schema, t.Name}.Sanitize()
	var names, queries []string
	var marks []*Column
	for i := range t.Columns {
		c := &t.Columns[i]
		value := pgx.Identifier{c.Name}.Sanitize()
		names = append(names, value)
		if !c.showsProgress() {
			continue
		}
		if c.isTime() {
			value += " IS NOT NULL"
		}
		marks = append(marks, c)
		queries = append(queries, fmt.Sprintf("SELECT DISTINCT left(v, 100) FROM (SELECT (%s)::text AS v "+
			"FROM %s LIMIT %d) t WHERE v IS NOT NULL ORDER BY 1 LIMIT %d", value, table, scannedRows, maxFound))
	}
	// A policy would otherwise hide rows without an error.
	const settings = "SELECT set_config('statement_timeout', '10s', true), set_config('row_security', 'off', true)"
	results, err := replication.TextResults(ctx, conn, append([]string{settings,
		fmt.Sprintf("SELECT %s FROM %s LIMIT %d", strings.Join(names, ", "), table, sampleRows)}, queries...)...)
	if refused, ok := errors.AsType[*pgconn.PgError](err); ok && !conn.IsClosed() {
		t.Unread = refused.Message
		return nil
	} else if err != nil {
		return fmt.Errorf("read rows of %s: %w", t, err)
	}
	for _, values := range results[1] {
		row := make([]*string, len(values))
		for i, v := range values {
			if v != nil {
				row[i] = new(string(v))
			}
		}
		t.Rows = append(t.Rows, row)
	}
	for i, c := range marks {
		for _, row := range results[2+i] {
			c.Found = append(c.Found, string(row[0]))
		}
	}
	return nil
}

func (t *Table) column(name string) *Column {
	if i := slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name }); i >= 0 {
		return &t.Columns[i]
	}
	return nil
}

// samples returns the values of a column in Rows, without NULLs, and bytea as its bytes.
func (t *Table) samples(c *Column) (values []string) {
	i := slices.IndexFunc(t.Columns, func(other Column) bool { return other.Name == c.Name })
	for _, row := range t.Rows {
		if row[i] == nil {
			continue
		}
		value := *row[i]
		if data, err := format.AppendBytea(nil, []byte(value)); err == nil && c.Type == pgtype.ByteaOID {
			value = string(data)
		}
		values = append(values, value)
	}
	return values
}

func (c *Column) is(types ...uint32) bool { return slices.Contains(types, c.Type) }

func (c *Column) isText() bool { return c.is(pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID) }

func (c *Column) isJSON() bool { return c.is(pgtype.JSONOID, pgtype.JSONBOID) }

func (c *Column) isInteger() bool { return c.is(pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID) }

func (c *Column) isTime() bool { return c.is(pgtype.TimestampOID, pgtype.TimestamptzOID) }

// startsNull reports whether c is a timestamp that a new row lacks, unless the application sets it.
func (c *Column) startsNull() bool { return c.isTime() && !c.NotNull && c.Default == "" }

// showsProgress reports whether the name of c suggests that it tells sent rows from pending ones.
func (c *Column) showsProgress() bool {
	return !c.isJSON() && !c.is(pgtype.ByteaOID) &&
		(naming.MarkTimeColumns.Has(c.Name) || naming.ProgressColumn.MatchString(naming.Fold(c.Name)))
}

func (c *Column) isIdentifier() bool {
	return c.isText() || c.isInteger() || c.is(pgtype.UUIDOID, pgtype.NumericOID)
}

func (c *Column) isKey() bool { return c.isIdentifier() || c.is(pgtype.ByteaOID) }

func (c *Column) isDocument() bool { return c.isText() || c.isJSON() || c.is(pgtype.ByteaOID) }
