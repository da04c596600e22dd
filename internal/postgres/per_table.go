package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"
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
const manySQL = `SELECT pg_catalog.set_config('enable_seqscan', 'off', true),
  pg_catalog.set_config('enable_hashjoin', 'off', true), pg_catalog.set_config('enable_mergejoin', 'off', true),
  pg_catalog.set_config('jit', 'off', true), pg_catalog.set_config('lock_timeout', '200ms', true)`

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
	byTable map[uint32]Result
	failed  bool // a statement for several tables has failed
}

// QueryTable returns the rows of a query whose $1 is the OID of a table. args begin with $2. The query must not end
// with OFFSET, and should return no rows or NULL for a table that it does not fit.
//
// If the statement for several tables fails, each is read alone, so an error concerns only the table that causes it.
func QueryTable(ctx context.Context, conn *pgx.Conn, sql string, table uint32, args ...any) Result {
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
			return Result{err: err}
		}
		a.failed = true
	}
	if err := a.read(ctx, conn, sql, table, args); err != nil {
		return Result{err: err}
	}
	return a.byTable[table]
}

// QueryOnce is QueryTable for a query that is about no table, and has no parameters.
func QueryOnce(ctx context.Context, conn *pgx.Conn, sql string) Result {
	a := KeptTogether[answers](conn, question{sql: sql})
	if _, known := a.byTable[0]; !known {
		if err := a.read(ctx, conn, sql, 0, nil); err != nil {
			return Result{err: err}
		}
	}
	return a.byTable[0]
}

// readMany is read in a transaction or savepoint of its own, so its settings and its failure end with it.
func (a *answers) readMany(ctx context.Context, conn *pgx.Conn, sql string, tables []uint32, args []any) error {
	query := &statement{sql: forEachTable(sql), args: append([]any{tables}, args...)}
	batch := []*statement{{sql: "BEGIN"}, {sql: manySQL}, query, {sql: "ROLLBACK"}}
	switch conn.PgConn().TxStatus() {
	case 'T':
		batch = []*statement{
			{sql: "SAVEPOINT pertable"}, {sql: manySQL}, query, {sql: "ROLLBACK TO pertable"}, {sql: "RELEASE pertable"},
		}
	case 'E': // ROLLBACK would end the caller's failed transaction
		return pgx.ErrTxCommitRollback
	}
	send(ctx, conn, batch...)
	if undoErr := batch[len(batch)-1].result.err; undoErr != nil {
		return errors.Join(cmp.Or(query.result.err, undoErr), conn.Close(ctx)) // the transaction must not stay open
	}
	return a.add(tables, query.result)
}

// read adds the rows of one table.
func (a *answers) read(ctx context.Context, conn *pgx.Conn, sql string, table uint32, args []any) error {
	tables := []uint32{table}
	return a.add(tables, QueryRow(ctx, conn, forEachTable(sql), append([]any{tables}, args...)...))
}

func forEachTable(sql string) string {
	return fmt.Sprintf(eachSQL, firstParameter.ReplaceAllString(sql, "each_table"))
}

// add stores each table's share of a result of eachSQL. After an error it stores nothing.
func (a *answers) add(tables []uint32, all Result) error {
	if all.err != nil {
		return all.err
	}
	found := make(map[uint32]Result, len(tables))
	for _, table := range tables {
		found[table] = Result{types: all.types}
	}
	for _, values := range all.values {
		var table uint32
		if err := pgx.ScanRow(all.types, all.fields[:1], values[:1], &table); err != nil {
			return err
		}
		found[table] = Result{types: all.types, fields: all.fields[1:], values: append(found[table].values, values[1:])}
	}
	if a.byTable == nil {
		a.byTable = map[uint32]Result{}
	}
	maps.Copy(a.byTable, found)
	return nil
}
