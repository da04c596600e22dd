package postgres

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// This file runs a catalog query about one table for many tables at once.
//
// Code that inspects an outbox asks about that table alone. A loop over many tables calls ReadTogether first. The first
// use of a query then reads the rows of all those tables in one statement, and each later use gets its share. So the
// number of statements depends on the queries and their other arguments, and not on the number of tables.
//
// The rows are as old as that first use. So ReadTogether must not span a change that the caller awaits or makes, nor
// the routing of streamed changes. Queries whose timing is part of a proof do not use QueryTable.

const perTableKey = "pertable"

// eachSQL runs a query once for each OID in $1. OFFSET keeps the planner from merging it into the outer query, so it
// keeps its order, and its plan is that for one table.
const eachSQL = `SELECT each_table, q.* FROM pg_catalog.unnest($1::pg_catalog.oid[]) each_table, LATERAL (%s
OFFSET 0) q`

// manySQL precedes a statement for several tables. A scan of a whole catalog may be the best plan for one table, but
// would be repeated for each. A table that is locked must not delay the others.
const manySQL = `; SET LOCAL enable_seqscan = off; SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off;
SET LOCAL jit = off; SET LOCAL lock_timeout = '200ms'`

var firstParameter = regexp.MustCompile(`\$1\b`)

// Scope is one call of ReadTogether.
type Scope struct {
	conn   *pgx.Conn
	outer  *Scope
	tables []uint32
	shared map[any]any // the same map in all nested scopes
}

func scopeOf(conn *pgx.Conn) *Scope {
	s, _ := conn.PgConn().CustomData()[perTableKey].(*Scope)
	return s
}

// ReadTogether makes each QueryTable on conn read the rows of these tables too, and keeps them until End is called. A
// nested call adds its tables, and the outermost one decides how long rows are kept.
func ReadTogether(conn *pgx.Conn, tables []uint32) *Scope {
	s := &Scope{conn: conn, outer: scopeOf(conn), tables: tables, shared: map[any]any{}}
	if s.outer != nil {
		s.shared = s.outer.shared
	}
	conn.PgConn().CustomData()[perTableKey] = s
	return s
}

// End returns to the scope around s. It does nothing if s is nil.
func (s *Scope) End() {
	if s != nil {
		s.conn.PgConn().CustomData()[perTableKey] = s.outer
	}
}

// Resume opens an outermost scope again after its End, with the rows that it has kept.
func (s *Scope) Resume() *Scope {
	s.conn.PgConn().CustomData()[perTableKey] = s
	return s
}

// TablesReadTogether returns the sorted OIDs that are being read together on conn.
func TablesReadTogether(conn *pgx.Conn) (tables []uint32) {
	for s := scopeOf(conn); s != nil; s = s.outer {
		tables = append(tables, s.tables...)
	}
	slices.Sort(tables)
	return slices.Compact(tables)
}

// KeptTogether returns the value that is kept under key for as long as the rows are. It begins as the zero value.
// Without ReadTogether, each call returns a new one.
func KeptTogether[T any](conn *pgx.Conn, key any) *T {
	s := scopeOf(conn)
	if s == nil {
		return new(T)
	}
	if s.shared[key] == nil {
		s.shared[key] = new(T)
	}
	return s.shared[key].(*T)
}

// question identifies a query with its arguments after the first.
type question struct{ sql, args string }

// answers holds the rows of one question.
type answers struct {
	byTable map[uint32]TableRows
	failed  bool // a statement for several tables has failed
}

// QueryTable returns the rows of a query whose $1 is the OID of a table. args begin with $2. The query must not end
// with OFFSET, and should return no rows or NULL for a table that it does not fit.
//
// If the statement for several tables fails, each is read alone, so an error concerns only the table that causes it.
func QueryTable(ctx context.Context, conn *pgx.Conn, sql string, table uint32, args ...any) TableRows {
	a := KeptTogether[answers](conn, question{sql, fmt.Sprintf("%#v", args)})
	if rows, known := a.byTable[table]; known {
		return rows
	}
	isKnown := func(other uint32) bool { return other == table || a.byTable[other].types != nil }
	if others := slices.DeleteFunc(TablesReadTogether(conn), isKnown); len(others) > 0 && !a.failed {
		err := a.readMany(ctx, conn, sql, append(others, table), args)
		if err == nil {
			return a.byTable[table]
		}
		if conn.IsClosed() {
			return TableRows{err: err}
		}
		a.failed = true
	}
	if err := a.read(ctx, conn, sql, []uint32{table}, args); err != nil {
		return TableRows{err: err}
	}
	return a.byTable[table]
}

// QueryOnce is QueryTable for a query that is about no table, and has no parameters.
func QueryOnce(ctx context.Context, conn *pgx.Conn, sql string) TableRows {
	a := KeptTogether[answers](conn, question{sql: sql})
	if _, known := a.byTable[0]; !known {
		if err := a.read(ctx, conn, sql, []uint32{0}, nil); err != nil {
			return TableRows{err: err}
		}
	}
	return a.byTable[0]
}

// readMany is read in a transaction or savepoint of its own, so its settings and its failure end with it.
func (a *answers) readMany(ctx context.Context, conn *pgx.Conn, sql string, tables []uint32, args []any) error {
	begin, undo := "BEGIN", "ROLLBACK"
	switch conn.PgConn().TxStatus() {
	case 'T':
		begin, undo = "SAVEPOINT pertable", "ROLLBACK TO pertable; RELEASE pertable"
	case 'E': // ROLLBACK would end the caller's failed transaction
		return pgx.ErrTxCommitRollback
	}
	_, err := conn.Exec(ctx, begin+manySQL)
	if err == nil {
		err = a.read(ctx, conn, sql, tables, args)
	}
	if _, undoErr := conn.Exec(ctx, undo); undoErr != nil {
		return errors.Join(cmp.Or(err, undoErr), conn.Close(ctx)) // the transaction must not stay open
	}
	return err
}

// read adds the rows of some tables. After an error it adds none.
func (a *answers) read(ctx context.Context, conn *pgx.Conn, sql string, tables []uint32, args []any) error {
	sql = fmt.Sprintf(eachSQL, firstParameter.ReplaceAllString(sql, "each_table"))
	rows, err := conn.Query(ctx, sql, append([]any{tables}, args...)...)
	if err != nil {
		return err
	}
	var table uint32
	fields, found := slices.Clone(rows.FieldDescriptions()), map[uint32][][][]byte{}
	dest := append([]any{&table}, make([]any, max(len(fields)-1, 0))...) // nil skips a column
	_, err = pgx.ForEachRow(rows, dest, func() error {
		var values [][]byte
		for _, value := range rows.RawValues()[1:] {
			values = append(values, bytes.Clone(value))
		}
		found[table] = append(found[table], values)
		return nil
	})
	if err != nil {
		return err
	}
	if a.byTable == nil {
		a.byTable = map[uint32]TableRows{}
	}
	for _, table := range tables {
		a.byTable[table] = TableRows{types: conn.TypeMap(), fields: fields[1:], values: found[table]}
	}
	return nil
}

// TableRows is the result of QueryTable. It is decoded for each caller, so callers may modify what they get.
type TableRows struct {
	types  *pgtype.Map
	fields []pgconn.FieldDescription
	values [][][]byte
	err    error
}

// Scan stores the first row in dest. It returns the query's error, or pgx.ErrNoRows if there is no row.
func (r TableRows) Scan(dest ...any) error {
	if len(r.values) == 0 {
		return cmp.Or(r.err, pgx.ErrNoRows)
	}
	return pgx.ScanRow(r.types, r.fields, r.values[0], dest...)
}

// ForEach stores each row in dest, and calls f. It returns the query's error.
func (r TableRows) ForEach(dest []any, f func()) error {
	for _, values := range r.values {
		if err := pgx.ScanRow(r.types, r.fields, values, dest...); err != nil {
			return err
		}
		f()
	}
	return r.err
}
