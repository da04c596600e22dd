package undelivered

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// letter is the value of a dead letter.
type letter struct {
	Row     map[string]*string `json:"row"`
	Message struct {
		Text string `json:"text"`
	} `json:"message"`
	Cut     []json.RawMessage `json:"cut"`
	Escaped []json.RawMessage `json:"escaped"`
	Omitted int               `json:"omitted_columns"`
}

// checkWhole returns an error unless the letter has all values as they were.
func (l *letter) checkWhole() error {
	switch {
	case len(l.Cut) > 0, l.Omitted > 0:
		return errors.New("it has no row, and its dead letter is truncated; write the event again")
	case len(l.Escaped) > 0:
		return errors.New("it has no row, and its dead letter has text that is not UTF-8; write the event again")
	}
	return nil
}

// source restores the events of one outbox.
type source struct {
	router *router.Router
	form   *router.RowForm
	prefix string // of logical messages

	conn *replication.Conn
	rel  *replication.Relation // nil for logical messages
	key  []string              // the columns that identify a row
	uses map[string][]string

	mapping     extras.Mapping // of rel; may be nil
	beingRead   bool
	partitioned bool
}

var errNoEntry = errors.New("the outbox no longer exists, or the file has no entry for it")

func (f *Finder) openSource(ctx context.Context, outbox string) (s *source, err error) {
	s = &source{router: f.Router, conn: f.Conn}
	if s.prefix, err = strconv.Unquote(strings.TrimPrefix(outbox, messageName)); err == nil {
		if s.form = f.Router.MessageForm(s.prefix); s.form == nil {
			return nil, errNoEntry
		}
		return s, nil
	}
	if err := postgres.Do(ctx, f.Conn, func() error { return f.describe(ctx, s, outbox) }); err != nil {
		return nil, err
	}
	p, known := f.Checkpoint.Tables[s.rel.OID]
	s.beingRead = known && p.State != checkpoint.TableDone
	if s.form, err = f.Router.RowForm(s.rel); err != nil {
		return nil, err
	}
	if s.mapping, err = f.Router.Mapping(&replication.Change{Relation: s.rel}); err != nil {
		return nil, err
	}
	s.uses, err = f.Router.OutboxUses(s.rel)
	return s, err
}

// ErrBeingRead refuses an event whose row a running read may send too.
var ErrBeingRead error = &checkpoint.Refusal{
	What: "the rows of the outbox are being read", Risk: "an event could be sent twice",
	Remedy: "repeat the command when walrelay status shows no read of it",
}

// Together is postgres.ReadTogether for some outboxes. It also looks up their names at once.
func (f *Finder) Together(ctx context.Context, outboxes []string) (end func(), _ error) {
	named, err := replication.Named(ctx, f.Conn, outboxes)
	if err != nil {
		return nil, err
	}
	for _, outbox := range outboxes {
		named[outbox] = cmp.Or(named[outbox], f.Checkpoint.Members[outbox].OID)
	}
	outer, scope := f.oids, postgres.ReadTogether(f.Conn, slices.Collect(maps.Values(named)))
	f.oids = named
	return func() {
		scope.End()
		f.oids = outer
	}, nil
}

// describe sets s.rel to the columns that the stream has. It follows a renamed table.
func (f *Finder) describe(ctx context.Context, s *source, outbox string) error {
	if f.oids[outbox] == 0 {
		end, err := f.Together(ctx, []string{outbox})
		if err != nil {
			return err
		}
		defer end()
	}
	oid := f.oids[outbox]
	described, err := replication.Describe(ctx, f.Conn, []uint32{oid})
	if err != nil {
		return err
	}
	if s.rel = described[oid]; s.rel == nil || f.Router.OutboxEntry(s.rel) == nil {
		return errNoEntry
	}
	err = postgres.QueryTable(ctx, f.Conn, "SELECT relkind = 'p' FROM pg_catalog.pg_class WHERE oid = $1", oid).Scan(&s.partitioned)
	if err != nil {
		return fmt.Errorf("look up outbox %s: %w", outbox, err)
	}
	for _, i := range s.rel.PrimaryKey {
		s.key = append(s.key, s.rel.Columns[i].Name)
	}
	s.rel.PrimaryKey = nil // its indexes would be outdated
	for _, publication := range f.Publications {
		unsent, err := replication.UnsentColumns(ctx, f.Conn, oid, publication)
		if err != nil {
			return err
		}
		s.rel.Columns = slices.DeleteFunc(s.rel.Columns, func(c replication.Column) bool {
			return slices.Contains(unsent, c.Name)
		})
	}
	return nil
}

// restore completes e from its row, or else from the value of its letter.
func (s *source) restore(ctx context.Context, e *Event, value []byte) error {
	var l letter
	if err := json.Unmarshal(value, &l); err != nil {
		return fmt.Errorf("read its dead letter: %w", err)
	}
	var row replication.Tuple
	var err error
	if s.rel != nil {
		row, err = s.row(ctx, &l)
		e.change = &replication.Change{Op: replication.OpRead, Relation: s.rel, New: row}
	} else if err = l.checkWhole(); err == nil {
		message := replication.Message{Prefix: s.prefix, Content: []byte(l.Message.Text)}
		row, err = s.form.MessageRow(message.Content)
		e.change = &replication.Change{Op: replication.OpMessage, Message: message}
	}
	if err != nil {
		return err
	}
	return s.identify(e, row)
}

// identify gives e what its record is recognized by.
func (s *source) identify(e *Event, row replication.Tuple) error {
	event, err := s.form.Event(row)
	if err != nil {
		return err
	}
	if event.LeftOut {
		return errors.New("the condition where of its outbox entry leaves it out")
	}
	e.topic, e.id, e.key, e.value = event.Topic, string(event.ID), sha256.Sum256(event.Key), sha256.Sum256(event.Value)
	return nil
}

func (s *source) row(ctx context.Context, l *letter) (replication.Tuple, error) {
	l.followRenames(s.rel, s.mapping)
	values, err := s.readRow(ctx, l)
	if err == nil && values == nil {
		if s.form.Redacts() {
			return nil, errors.New("it has no row, and source.columns hides a part of its dead letter")
		}
		values, err = l.values(s.rel, s.uses)
	}
	return tupleOf(values), err
}

// findRow gives a dismissed event the change of its row, if that exists and can be marked.
func (s *source) findRow(ctx context.Context, e *Event, value []byte) error {
	var l letter
	if err := json.Unmarshal(value, &l); err != nil {
		return fmt.Errorf("read a dead letter: %w", err)
	}
	l.followRenames(s.rel, s.mapping)
	if id := s.form.IDColumn(); id != "" && l.Row[id] == nil { // marks find a row by its event id
		return nil
	}
	values, err := s.readRow(ctx, &l)
	if values != nil {
		e.change = &replication.Change{
			Op: replication.OpRead, Relation: s.rel, New: tupleOf(values), Read: &replication.ReadPoint{},
		}
	}
	return err
}

func tupleOf(values [][]byte) replication.Tuple {
	return AppendTuple(make(replication.Tuple, 0, len(values)), values)
}

// AppendTuple appends the values of a query's row to a Tuple.
func AppendTuple(row replication.Tuple, values [][]byte) replication.Tuple {
	for _, text := range values {
		value := replication.Value{Kind: replication.ValueText, Text: text}
		if text == nil {
			value.Kind = replication.ValueNull
		}
		row = append(row, value)
	}
	return row
}

// readRow returns the values of the only row with the letter's primary key and event id, or nil.
func (s *source) readRow(ctx context.Context, l *letter) ([][]byte, error) {
	var conditions []string
	var arguments [][]byte
	for _, c := range s.rel.Columns {
		name := pgx.Identifier{c.Name}.Sanitize()
		identifies := c.Name == s.form.IDColumn() || slices.Contains(s.key, c.Name)
		if text := l.Row[c.Name]; identifies && text != nil {
			arguments = append(arguments, []byte(*text))
			conditions = append(conditions, fmt.Sprintf("%s = $%d", name, len(arguments)))
		}
	}
	hasKey := len(s.key) > 0 && !slices.ContainsFunc(s.key, func(name string) bool { return l.Row[name] == nil })
	if !hasKey && l.Row[s.form.IDColumn()] == nil {
		return nil, nil
	}
	sql, _ := s.selectSQL(strings.Join(conditions, " AND "))
	sql += " LIMIT 2"
	rows, err := postgres.Get(ctx, s.conn, func() ([][][]byte, error) {
		result := s.conn.PgConn().ExecParams(ctx, sql, arguments, nil, nil, nil).Read()
		return result.Rows, result.Err
	})
	if err != nil {
		return nil, fmt.Errorf("read its row: %w", err)
	}
	if len(rows) != 1 {
		return nil, nil
	}
	return rows[0], nil
}

// values returns the letter's row in the columns of rel. A column that was added since is NULL.
func (l *letter) values(rel *replication.Relation, uses map[string][]string) ([][]byte, error) {
	if err := l.checkWhole(); err != nil {
		return nil, err
	}
	values, former, lacking := make([][]byte, len(rel.Columns)), maps.Clone(l.Row), ""
	for i, c := range rel.Columns {
		text, known := l.Row[c.Name]
		if text != nil {
			values[i] = []byte(*text)
		} else if !known && len(uses[c.Name]) > 0 {
			lacking = c.Name
		}
		delete(former, c.Name)
	}
	if lacking != "" && len(former) > 0 {
		return nil, fmt.Errorf("it has no row, and column %q may have another name in its dead letter; "+
			"insert the row again", lacking)
	}
	return values, nil
}
