package lookup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// The table of the current change is waited for. The others get their turn.
const lockTimeout, otherLockTimeout = "1s", "1ms"

// In these statements, a subquery hides the length of an array from the planner, which then keeps its plan.
const (
	// settingsSQL resets the settings if its parameters are NULL. A plan must use the index, because it may have been
	// made while the table was small.
	settingsSQL = `SELECT pg_catalog.set_config('lock_timeout', $1, false),
  pg_catalog.set_config('statement_timeout', $2, false), pg_catalog.set_config('row_security', $3, false),
  pg_catalog.set_config('enable_seqscan', $3, false)`

	// stateSQL selects a serverState. A standby shows a commit before its replay position has passed it.
	stateSQL = `SELECT CASE WHEN NOT standby THEN s::text END,
  CASE WHEN standby THEN greatest(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())
       ELSE ` + catalogsql.WALEnd + ` END - '0/0'::pg_catalog.pg_lsn,
  pg_catalog.pg_snapshot_xmin(s), coalesce((` + format.CatalogXminQuery + `), 0),
  pg_catalog.to_json(ARRAY(SELECT x::text::int8 FROM pg_catalog.unnest((SELECT $1::xid8[])) x
    WHERE CASE WHEN x >= pg_catalog.pg_snapshot_xmin(s) THEN pg_catalog.pg_xact_status(x) = 'in progress' END))
  FROM pg_catalog.pg_current_snapshot() s, pg_catalog.pg_is_in_recovery() standby`

	// columnsSQL selects a fingerprint of each table's columns. It never returns to an earlier value.
	columnsSQL = `SELECT ARRAY(SELECT a.xmin FROM pg_catalog.pg_attribute a
    WHERE a.attrelid = t.oid AND a.attnum > 0 ORDER BY a.attnum)::text
  FROM pg_catalog.unnest((SELECT $1::oid[])) WITH ORDINALITY t (oid, n) ORDER BY t.n`
)

// errBatch marks a failure that is not about one table. The connection may have kept the settings of the batch.
var errBatch = errors.New("run a batch of queries")

// serverState is what a batch needs to know besides its rows.
type serverState struct {
	snapshot string // empty on a standby
	walEnd   checkpoint.LSN
	horizon  checkpoint.XID   // all transactions before it have ended
	oldest   checkpoint.XID   // see sameColumn
	running  []checkpoint.XID // those of the batch that are not visible
}

func (s *serverState) scan(fields [][]byte) error {
	s.snapshot = string(fields[0])
	var running []uint64
	for i, to := range []any{(*uint64)(&s.walEnd), (*uint64)(&s.horizon), (*uint64)(&s.oldest), &running} {
		if err := json.Unmarshal(fields[1+i], to); err != nil {
			return fmt.Errorf("parse the state of the server: %w", err)
		}
	}
	for _, xid := range running {
		s.running = append(s.running, checkpoint.XID(xid))
	}
	return nil
}

// exchange runs a batch in one round trip. Each table has a transaction of its own. So an error concerns one table, and
// the batch cannot deadlock with a migration that locks several.
func (t *ToastReader) exchange(ctx context.Context, batch []*tableRead) (before serverState, err error) {
	prepared := map[string]*pgconn.StatementDescription{}
	for _, sql := range []string{settingsSQL, stateSQL, columnsSQL} {
		if prepared[sql], err = t.conn.Prepare(ctx, sql, sql); err != nil { // only the first call asks the server
			return before, err
		}
	}
	xids, oids := batchArrays(batch)
	p := pipeline{conn: t.conn.PgConn().StartPipeline(ctx)}
	p.query(prepared[stateSQL], before.scan, xids)
	room, timeouts := maxAnswerBytes-t.window.bytes, []string{lockTimeout, otherLockTimeout}
	for n, table := range batch {
		if n < len(timeouts) {
			p.query(prepared[settingsSQL], nil, []byte(timeouts[n]), []byte("15s"), []byte("off"))
			p.commit(nil)
		}
		for i := range table.reads {
			r, s := &table.reads[i], table.statement
			r.answer = &answer{statement: s}
			p.query(s.prepared, func(fields [][]byte) error { return r.addRow(fields, &room) }, r.parameters(s, t.walEnd)...)
		}
		p.commit(&table.outcome)
	}
	var after serverState
	p.query(prepared[settingsSQL], nil, nil, nil, nil)
	p.query(prepared[stateSQL], after.scan, nil)
	p.query(prepared[columnsSQL], checkFingerprints(batch), oids)
	p.commit(nil)
	err = p.run()
	// A read that prunes a page writes WAL that nobody flushes. An earlier position will do if nothing has committed.
	switch {
	case after.snapshot == "", after.snapshot != before.snapshot:
		before.walEnd, before.snapshot = after.walEnd, after.snapshot
	case after.snapshot == t.snapshot:
		before.walEnd = t.walEnd
	}
	return before, err
}

// batchArrays returns the transactions and the tables of a batch, as SQL arrays.
func batchArrays(batch []*tableRead) (xids, oids []byte) {
	var transactions, tables []string
	for _, table := range batch {
		tables = append(tables, strconv.FormatUint(uint64(table.statement.shape.rel.OID), 10))
		for _, r := range table.reads {
			transactions = append(transactions, strconv.FormatUint(uint64(r.q.xid), 10))
		}
	}
	return []byte("{" + strings.Join(transactions, ",") + "}"), []byte("{" + strings.Join(tables, ",") + "}")
}

func checkFingerprints(batch []*tableRead) rowHandler {
	return func(fields [][]byte) error {
		if table := batch[0]; table.err == nil && table.statement.fingerprint != string(fields[0]) {
			table.err = errAltered
		}
		batch = batch[1:]
		return nil
	}
}

// rowHandler receives a row, which is valid during the call.
type rowHandler func(fields [][]byte) error

// pipeline sends several transactions before it receives their results.
type pipeline struct {
	conn         *pgconn.Pipeline
	open         []rowHandler
	transactions []pipelined
}

type pipelined struct {
	handlers []rowHandler // by query; nil ignores the rows
	outcome  *outcome
}

// outcome is how a transaction of a pipeline has ended.
type outcome struct {
	err  error // from the server
	took time.Duration
}

func (p *pipeline) query(s *pgconn.StatementDescription, handler rowHandler, parameters ...[]byte) {
	p.conn.SendQueryStatement(s, parameters, nil, nil)
	p.open = append(p.open, handler)
}

// commit ends a transaction. If o is not nil, it receives an error of the server, and run continues.
func (p *pipeline) commit(o *outcome) {
	p.conn.SendPipelineSync()
	p.transactions, p.open = append(p.transactions, pipelined{p.open, o}), nil
}

func (p *pipeline) run() (err error) {
	defer func() { err = errors.Join(err, p.conn.Close()) }()
	began := time.Now() // the server may already work during Flush
	if err := p.conn.Flush(); err != nil {
		return err
	}
	for _, t := range p.transactions {
		err := p.receive(t.handlers)
		if t.outcome != nil && replication.IsServer(err) {
			t.outcome.err = err
		} else if err != nil {
			return err
		}
		if _, err := p.conn.GetResults(); err != nil { // the end of the transaction
			return err
		}
		if t.outcome != nil {
			t.outcome.took, began = time.Since(began), time.Now()
		}
	}
	return nil
}

func (p *pipeline) receive(handlers []rowHandler) error {
	for _, handle := range handlers {
		result, err := p.conn.GetResults()
		if err != nil {
			return err
		}
		rows, ok := result.(*pgconn.ResultReader)
		if !ok {
			return fmt.Errorf("want rows, got %T", result)
		}
		for handle != nil && err == nil && rows.NextRow() {
			err = handle(rows.Values())
		}
		if _, closed := rows.Close(); closed != nil || err != nil {
			return errors.Join(err, closed)
		}
	}
	return nil
}
