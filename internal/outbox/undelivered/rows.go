package undelivered

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Rows reads the events of one outbox table: from its rows, its topics and its dead letters.
type Rows struct {
	Relation *replication.Relation // with its primary key, and the columns that the stream lacks
	// Registered has whether Decode replaces the key of a record, and its value.
	Registered [2]bool

	finder *Finder
	from   *source
}

// OpenRows returns nil if the table does not exist, or has no outbox entry.
func (f *Finder) OpenRows(ctx context.Context, outbox string) (*Rows, error) {
	from, err := f.openSource(ctx, outbox)
	if errors.Is(err, errNoEntry) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	described, err := replication.Describe(ctx, f.Conn, []uint32{from.rel.OID})
	if err != nil || described[from.rel.OID] == nil {
		return nil, err
	}
	key, value := from.form.Registered()
	return &Rows{Relation: described[from.rel.OID], Registered: [2]bool{key, value}, finder: f, from: from}, nil
}

// Streamed returns the table with only the columns that the stream has.
func (r *Rows) Streamed() *replication.Relation { return r.from.rel }

// Event is router.RowForm.Event for a row with the columns of Streamed.
func (r *Rows) Event(row replication.Tuple) (router.Event, error) { return r.from.form.Event(row) }

// Each passes the event of each row that meets an SQL condition, with the values of some SQL expressions. The event of
// a row that cannot be routed has no topic. Both are valid during the call.
func (r *Rows) Each(
	ctx context.Context, condition string, expressions []string, visit func(router.Event, [][]byte) error,
) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sql, fields := r.from.selectSQL(condition, expressions...)
	rows := r.from.conn.PgConn().ExecParams(ctx, sql, nil, nil, nil, nil)
	var tuple replication.Tuple
	results := make([][]byte, len(fields))
	for err == nil && rows.NextRow() {
		values := rows.Values()
		tuple = AppendTuple(tuple[:0], values[:len(r.from.rel.Columns)])
		for i, field := range fields {
			results[i] = values[field]
		}
		var event router.Event
		event, err = r.from.form.Event(tuple)
		if err != nil && errors.As(err, new(*router.RouteError)) { // the connector reports it
			event, err = router.Event{}, nil
		}
		if err == nil && !event.LeftOut {
			err = visit(event, results)
		}
	}
	if err != nil {
		cancel() // Close would read the rest
	}
	_, closeErr := rows.Close()
	if err = cmp.Or(err, closeErr); err != nil {
		return fmt.Errorf("read the rows of %s.%s: %w", r.Relation.Schema, r.Relation.Name, err)
	}
	return nil
}

// Decode gives a record the key and the value that Each has for its row. It returns the event's id, or "" for a record
// that is no event of this connector. Another goroutine may call it during Each.
func (r *Rows) Decode(ctx context.Context, record *kgo.Record) (string, error) {
	id := EventID(record)
	if id == "" || isForeign(record, r.finder.Options.Name) {
		return "", nil
	}
	return id, r.finder.decode(ctx, r.from.form, record)
}

// Letters is Letters.ByID for this outbox.
func (r *Rows) Letters(ctx context.Context) (unsent map[string]bool, expired bool, _ error) {
	return r.finder.ByID(ctx, r.Relation.Schema+"."+r.Relation.Name, r.from.form.IDColumn())
}

// selectSQL returns the query for the columns of s.rel, followed by some more expressions, and the field that has each
// of those. No value is selected twice.
func (s *source) selectSQL(condition string, more ...string) (sql string, fields []int) {
	var list []string
	for _, c := range s.rel.Columns {
		list = append(list, pgx.Identifier{c.Name}.Sanitize())
	}
	for _, expression := range more {
		if !slices.Contains(list, expression) {
			list = append(list, expression)
		}
		fields = append(fields, slices.Index(list, expression))
	}
	from := pgx.Identifier{s.rel.Schema, s.rel.Name}.Sanitize()
	if !s.partitioned { // an INHERITS child is an outbox of its own, or none
		from = "ONLY " + from
	}
	return fmt.Sprintf("SELECT %s FROM %s t WHERE %s", strings.Join(list, ", "), from, condition), fields
}
