package postgres

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// This file sends catalog queries. The server takes several times longer to plan one than to run it, and a start has
// about a hundred. So a query takes one round trip even on its first use, and its connection keeps the statement.
//
// Arguments and results are text, because their types are not known before the server has answered.

const (
	statementsKey, slowKey = "statements", "slow"

	// maxStatements limits the server's memory for one connection. A connector uses fewer than half as many.
	maxStatements = 256
	// maxListed is the longest list for which a kept plan will do. Such a plan may search the list once for each row.
	maxListed = 100
	// slowExchange suggests that the catalogs have outgrown the kept plans. If not, new plans add little to that time.
	slowExchange = 250 * time.Millisecond

	// keepPlanSQL applies until the next Sync. Otherwise the server plans the first five runs with arguments anew.
	keepPlanSQL = "SELECT pg_catalog.set_config('plan_cache_mode', 'force_generic_plan', true)"
)

// QueryRow runs a catalog query, and reads its whole result. The text of sql must be one of a few, and DDL must not be
// able to change the types of its parameters or columns. So it is not for the tables of users.
func QueryRow(ctx context.Context, conn *pgx.Conn, sql string, args ...any) Result {
	s := newStatement(conn, sql, args)
	send(ctx, conn, s)
	return s.result
}

// QueryEach is QueryRow for several queries without arguments. They run in their order, in one round trip.
func QueryEach(ctx context.Context, conn *pgx.Conn, queries ...string) (results []Result) {
	var batch []*statement
	for _, sql := range queries {
		batch = append(batch, newStatement(conn, sql, nil))
	}
	send(ctx, conn, batch...)
	for _, s := range batch {
		results = append(results, s.result)
	}
	return results
}

// Query is QueryRow for pgx.CollectRows and pgx.ForEachRow, which return its error.
func Query(ctx context.Context, conn *pgx.Conn, sql string, args ...any) pgx.Rows {
	return QueryRow(ctx, conn, sql, args...).rows()
}

func hasLongList(args []any) bool {
	longest := 0
	for _, arg := range args {
		switch list := arg.(type) {
		case []uint32:
			longest = max(longest, len(list))
		case []string:
			longest = max(longest, len(list))
		}
	}
	return longest > maxListed
}

// statement is one use of a query.
type statement struct {
	sql  string
	args []any
	keep bool // as a prepared statement

	preparedAs string // empty unless this use prepares it
	result     Result
}

func newStatement(conn *pgx.Conn, sql string, args []any) *statement {
	// A pooler may give the next transaction to another session. A transaction may have its own planner settings.
	keep := !Pooled(conn) && conn.PgConn().TxStatus() == 'I' && !hasLongList(args)
	return &statement{sql: sql, args: args, keep: keep}
}

// preparedNames holds the statements of one connection, by their text. A name is empty until the server has accepted it.
type preparedNames map[string]string

// attached returns the map that conn keeps under key.
func attached[M ~map[string]V, V any](conn *pgx.Conn, key string) M {
	data := conn.PgConn().CustomData()
	if data[key] == nil {
		data[key] = M{}
	}
	return data[key].(M)
}

// exchange runs statements in order, in one round trip, and sets their results. Each has its own snapshot. Outside a
// transaction, the failure of one does not concern the others.
func exchange(ctx context.Context, conn *pgx.Conn, batch []*statement) {
	data, began := conn.PgConn().CustomData(), time.Now()
	if data[slowKey] == true && batch[0].keep {
		batch = append([]*statement{{sql: "DISCARD PLANS"}}, batch...)
		delete(data, slowKey)
	}
	names, pipeline := attached[preparedNames](conn, statementsKey), conn.PgConn().StartPipeline(ctx)
	defer func() { _ = pipeline.Close() }() // the results have its errors
	for _, s := range batch {
		s.enqueue(conn, pipeline, names)
		pipeline.SendPipelineSync()
	}
	lost := pipeline.Flush()
	for _, s := range batch {
		if lost != nil {
			s.result.err = lost
			continue
		}
		s.receive(conn, pipeline, names)
		if conn.IsClosed() {
			lost = s.result.err
		}
	}
	if time.Since(began) > slowExchange {
		data[slowKey] = true
	}
}

func (s *statement) enqueue(conn *pgx.Conn, pipeline *pgconn.Pipeline, names preparedNames) {
	var encoded pgx.ExtendedQueryBuilder
	s.result = Result{types: conn.TypeMap(), err: encoded.Build(conn.TypeMap(), nil, s.args)}
	if s.result.err != nil {
		return
	}
	name, isKnown := names[s.sql]
	if s.keep && !isKnown && len(names) < maxStatements {
		name = fmt.Sprint("catalog_", len(names))
		names[s.sql], s.preparedAs = "", name
		pipeline.SendPrepare(name, s.sql, nil)
	}
	if !s.keep || name == "" {
		pipeline.SendQueryParams(s.sql, encoded.ParamValues, nil, nil, nil)
		return
	}
	if len(s.args) > 0 {
		pipeline.SendQueryParams(keepPlanSQL, nil, nil, nil, nil)
	}
	pipeline.SendQueryPrepared(name, encoded.ParamValues, nil, nil)
}

// receive reads the answers to s, up to its Sync or the loss of the connection. The last rows are those of s.sql.
func (s *statement) receive(conn *pgx.Conn, pipeline *pgconn.Pipeline, names preparedNames) {
	for !conn.IsClosed() {
		answer, err := pipeline.GetResults()
		switch answer := answer.(type) {
		case *pgconn.StatementDescription:
			names[s.sql] = s.preparedAs
		case *pgconn.ResultReader:
			read := answer.Read()
			s.result.fields, s.result.values, err = read.FieldDescriptions, read.Rows, read.Err
		case *pgconn.PipelineSync:
			return
		}
		s.result.err = cmp.Or(s.result.err, err)
	}
}
