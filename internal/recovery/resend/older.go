package resend

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// This file reads the rows that a lost topic would still have. older_send.go sends those that precede the WAL.

// RowReader passes the rows of an outbox to visit, oldest first. Each ends with the values of some SQL expressions.
type RowReader func(
	ctx context.Context, f *undelivered.Finder, rows *undelivered.Rows, extras []string, visit func(replication.Tuple) error,
) error

// Source is an outbox table whose rows are read.
type Source struct {
	Name string
	// Restores is false if others may send events meanwhile. The rows then only show which topics the outbox has.
	Restores bool
	// Since is the time before which a row may have been left unsent on purpose, or have gone to another topic.
	Since time.Time
	// Began is the part of Since before which no row was sent at all, or zero.
	Began time.Time
	// MarkedSince is the time before which a mark is that of a former relay, so that its row was never sent.
	MarkedSince time.Time
}

// olderRow is a row that its lost topic would still have, unless Withheld says why that is not known.
type olderRow struct {
	Outbox   uint32
	Topic    string
	Withheld Reason
	// IsPending means that it has yet to be marked or deleted, which outbox replay does.
	IsPending bool
	Values    replication.Tuple
}

// older holds the rows. Each has two numbers in search; see identities.
type older struct {
	rows   *fold.Spill // only its first part is used
	search *absent.Search
	count  int64
}

func newOlder() *older {
	return &older{rows: fold.NewSpill(os.TempDir(), memory*fold.Fan, 0), search: absent.NewSearch(absent.Options{})}
}

func (o *older) close() error { return errors.Join(o.search.Close(), o.rows.Close()) }

// scan is the read of one Source.
type scan struct {
	Source
	*Comparison
	walk   *walk
	finder *undelivered.Finder

	found   *Outbox
	rows    *undelivered.Rows
	filled  absent.FilledTimes
	letters map[string]bool // nil until a row needs them
	batch   *router.Batch
}

// readRows must precede readWAL, which then reaches the commit of each row.
func (c *Comparison) readRows(ctx context.Context, letters undelivered.Letters) error {
	if len(c.o.Sources) == 0 {
		return nil
	}
	wal := c.o.WAL
	w := &walk{o: &c.o, topics: kafka.NewTopics(c.o.Client), dryRun: true}
	if err := w.openRouter(ctx, nil); err != nil {
		return err
	}
	finder := &undelivered.Finder{
		Letters: letters, Conn: wal.Conn, Router: w.router, Topics: w.topics, Checkpoint: wal.Live, Publications: []string{""},
	}
	if wal.Spec.Existing {
		finder.Publications = wal.Spec.PublicationNames()
	}
	for _, source := range c.o.Sources {
		s := &scan{Source: source, Comparison: c, walk: w, finder: finder, batch: router.NewBatch(wal.Spec.Limits)}
		err := s.read(ctx)
		if hasBegun := s.found != nil && s.found.IsRead; checkpoint.IsRefusal(err) && !hasBegun {
			c.Unread = append(c.Unread, err)
		} else if err != nil {
			return err
		}
	}
	end, err := replication.ReadWALEnd(ctx, wal.Conn)
	wal.DB.WALEnd = end
	return err
}

func (s *scan) read(ctx context.Context) (err error) {
	if s.rows, err = s.finder.OpenRows(ctx, s.Name); err != nil || s.rows == nil {
		return err
	}
	wal := s.o.WAL
	table, err := outbox.ReadTable(ctx, wal.Conn, s.walk.router, s.rows.Relation, wal.Spec.After.Of(s.Name))
	if err != nil {
		return err
	}
	created, isPending := "NULL", "false"
	if table.After != connector.AfterKeep {
		isPending = table.NotPublished()
	}
	if table.Created != "" {
		created = pgx.Identifier{table.Created}.Sanitize()
		if err := s.filled.Read(ctx, wal.Conn, &table, s.o.State, 0); err != nil {
			return err
		}
	}
	s.found = s.Outbox(table.OID)
	s.found.relation = s.rows.Streamed()
	s.found.hasUniqueIDs = slices.Equal(table.Order.Primary, []string{table.EventID})
	extras := []string{created, markedSQL(&table, created), isPending}
	err = s.o.ReadRows(ctx, s.finder, s.rows, extras, func(row replication.Tuple) error {
		s.found.IsRead = true
		values, facts := row[:len(row)-len(extras)], row[len(row)-len(extras):]
		at, _ := outbox.ParseTime(string(facts[0].Text))
		marked, _ := outbox.ParseTime(string(facts[1].Text))
		return s.add(ctx, values, s.filled.Trusted(at), marked, string(facts[2].Text) == "t")
	})
	if err != nil {
		return err
	}
	s.found.IsRead = true
	s.found.Recent, err = s.recentSQL(ctx, &table, created)
	return err
}

// recentSQL returns Outbox.Recent. A row without a time, and a pending one, may be of any age.
func (s *scan) recentSQL(ctx context.Context, table *outbox.Table, created string) (string, error) {
	if table.Created == "" {
		return "", nil
	}
	var kept []time.Time
	for topic := range s.found.Topics {
		if s.o.IsIntact(topic) || s.o.State.WasGivenUp(topic) {
			continue
		}
		since, err := s.keptSince(ctx, topic)
		if err != nil {
			return "", err
		}
		kept = append(kept, since)
	}
	since := s.Began
	if len(kept) > 0 {
		since = slices.MaxFunc([]time.Time{since, slices.MinFunc(kept, time.Time.Compare)}, time.Time.Compare)
	}
	var conditions []string
	if !since.IsZero() {
		recent := notBeforeSQL(created, since)
		if table.After != connector.AfterKeep && table.Pending != "" && s.Began.IsZero() {
			recent = "(" + recent + " OR " + table.Pending + ")"
		}
		conditions = append(conditions, recent)
	}
	if table.Mark != "" && !s.MarkedSince.IsZero() {
		conditions = append(conditions, notBeforeSQL(markedSQL(table, created), s.MarkedSince))
	}
	return strings.Join(conditions, " AND "), nil
}

func notBeforeSQL(expression string, t time.Time) string {
	return fmt.Sprintf("(%s < '%s') IS NOT TRUE", expression, t.UTC().Format(time.RFC3339Nano))
}

// markedSQL selects the earliest time at which a row can have been marked, or NULL if it has no mark.
func markedSQL(table *outbox.Table, created string) string {
	switch {
	case table.Mark == "":
		return "NULL"
	case table.Values == nil:
		return pgx.Identifier{table.Mark}.Sanitize()
	}
	return fmt.Sprintf("CASE WHEN %s THEN NULL ELSE %s END", table.Pending, created)
}

// add notes the topic of a row, and keeps the row if that topic is lost. Each time is zero if it is not known.
func (s *scan) add(ctx context.Context, values replication.Tuple, created, marked time.Time, isPending bool) error {
	event, err := s.rows.Event(values)
	if _, isInvalid := errors.AsType[*router.RouteError](err); isInvalid || event.LeftOut { // it has never had a topic
		return nil
	} else if err != nil {
		return err
	}
	row := olderRow{Outbox: s.found.relation.OID, Topic: event.Topic, IsPending: isPending, Values: values}
	id := bytes.Clone(event.ID) // routing reuses the event's bytes
	s.found.Topics[row.Topic] = true
	if !s.Restores {
		return nil
	}
	window, isLost, err := s.window(ctx, row.Topic)
	if err != nil || !isLost {
		return err
	}
	isOld := !created.IsZero() && created.Before(window.Kept)
	if isOld && !isPending {
		return nil
	}
	if s.letters == nil {
		if s.letters, _, err = s.rows.Letters(ctx); err != nil {
			return err
		}
	}
	switch {
	case s.letters[string(id)]:
		row.Withheld = Letter
	case isOld:
		row.Withheld = Overdue
	case created.IsZero():
		row.Withheld = Untimed
	case created.Before(window.Sent), !marked.IsZero() && marked.Before(s.MarkedSince):
		row.Withheld = Early
	}
	return s.keep(ctx, row)
}

// window returns which rows of the outbox a topic gets, and whether it is lost. A repeat after a kill finds records
// there, so it takes the answer of the first attempt.
func (s *scan) window(ctx context.Context, topic string) (w gapstate.Window, isLost bool, err error) {
	oid := s.found.relation.OID
	if w, isLost = s.Restoring[oid][topic]; isLost || s.o.State.Resending != "" {
		return w, isLost, nil
	}
	if isLost, err = s.isLost(ctx, topic); err != nil || !isLost {
		return w, false, err
	}
	if w.Kept, err = s.keptSince(ctx, topic); err != nil {
		return w, false, err
	}
	if s.Restoring[oid] == nil {
		s.Restoring[oid] = map[string]gapstate.Window{}
	}
	w.Sent = s.Since
	s.Restoring[oid][topic] = w
	return w, true, nil
}

// keptSince is kafka.Topics.KeptSince. Outboxes that would give a topic the same settings share the answer.
func (s *scan) keptSince(ctx context.Context, topic string) (time.Time, error) {
	spec := s.o.WAL.Spec.Topics.ForEvents(s.walk.router.OutboxEntry(s.rows.Relation))
	key := fmt.Sprint(topic, " ", spec.Create, " ", spec.For(topic).Flags())
	if since, known := s.kept[key]; known {
		return since, nil
	}
	since, err := s.walk.topics.KeptSince(ctx, topic, spec)
	if err == nil {
		s.kept[key] = since
	}
	return since, err
}

// isLost reports whether a topic has never had a record, and is not the one that got the events.
func (c *Comparison) isLost(ctx context.Context, topic string) (bool, error) {
	if c.o.IsIntact(topic) || c.o.State.WasGivenUp(topic) {
		return false, nil
	}
	if _, known := c.lost[topic]; !known {
		unused, err := Unused(ctx, c.o.Client, []string{topic})
		if err != nil {
			return false, err
		}
		c.lost[topic] = len(unused) > 0
		c.HasRecords = c.HasRecords || !c.lost[topic]
	}
	return c.lost[topic], nil
}

// keep adds a row to those that are looked for in the WAL.
func (s *scan) keep(ctx context.Context, row olderRow) error {
	b := s.batch
	b.Reset()
	err := s.walk.route(ctx, s.change(row), b)
	if err != nil && !isUnroutableError(err) {
		return err
	}
	names := [2]absent.Event{{ID: []byte(noID)}, {ID: []byte(noID)}}
	if err != nil || b.Records() == 0 || b.LastIsDeadLetter() {
		row.Withheld = cmp.Or(row.Withheld, Unroutable)
	} else {
		b.Advance(s.o.Delivered, false)
		names = s.identities(row.Outbox, recordOf(b))
	}
	if row.Withheld != none {
		row.Values = nil
	}
	data, err := json.Marshal(row)
	if err != nil {
		return fmt.Errorf("store a row of %s: %w", s.Name, err)
	}
	s.older.count++
	return errors.Join(s.older.search.Add(names[0]), s.older.search.Add(names[1]), s.older.rows.Add(0, data))
}
