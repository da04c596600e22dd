package postgres

import (
	"cmp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// Result holds the rows of a query, or its error. It is decoded for each caller, so callers may modify what they get.
type Result struct {
	types  *pgtype.Map
	fields []pgconn.FieldDescription
	values [][][]byte
	err    error
}

// Scan stores the first row in dest. It returns the query's error, or pgx.ErrNoRows if there is no row.
func (r Result) Scan(dest ...any) error {
	if r.err != nil || len(r.values) == 0 {
		return cmp.Or(r.err, pgx.ErrNoRows)
	}
	return pgx.ScanRow(r.types, r.fields, r.values[0], dest...)
}

// ForEach stores each row in dest, and calls f. It returns the query's error.
func (r Result) ForEach(dest []any, f func()) error {
	_, err := pgx.ForEachRow(r.rows(), dest, func() error {
		f()
		return nil
	})
	return err
}

func (r Result) rows() pgx.Rows { return &cursor{result: r, at: -1} }

// cursor implements pgx.Rows.
type cursor struct {
	result Result
	at     int
}

// Next moves to the next row, and reports whether there is one.
func (c *cursor) Next() bool {
	c.at++
	return c.result.err == nil && c.at < len(c.result.values)
}

// Scan decodes the current row into dest.
func (c *cursor) Scan(dest ...any) error {
	return pgx.ScanRow(c.result.types, c.result.fields, c.RawValues(), dest...)
}

// Values decodes the current row into the default types of its columns.
func (c *cursor) Values() ([]any, error) {
	values, dest := make([]any, len(c.result.fields)), make([]any, len(c.result.fields))
	for i := range values {
		dest[i] = &values[i]
	}
	return values, c.Scan(dest...)
}

// RawValues returns the current row as text.
func (c *cursor) RawValues() [][]byte { return c.result.values[c.at] }

// FieldDescriptions describes the columns.
func (c *cursor) FieldDescriptions() []pgconn.FieldDescription { return c.result.fields }

// TypeMap returns the types of the connection that has run the query.
func (c *cursor) TypeMap() *pgtype.Map { return c.result.types }

// Err returns the query's error.
func (c *cursor) Err() error { return c.result.err }

// CommandTag is empty, because a Result does not keep it.
func (c *cursor) CommandTag() pgconn.CommandTag { return pgconn.CommandTag{} }

// Conn is nil, because the rows do not occupy a connection.
func (c *cursor) Conn() *pgx.Conn { return nil }

// Close does nothing, because all rows have been read.
func (c *cursor) Close() {}
