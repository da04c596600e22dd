package find

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// eventTarget is one event of an outbox.
type eventTarget struct {
	*finder
	outbox string // schema.table, or the prefix of logical messages
	id     string
	rel    *replication.Relation // nil for logical messages
	form   *router.RowForm       // likewise
	check  *verify.RowCheck      // nil for logical messages, and with polling
	// redacts means that source.columns hides fields of a row type, which older records may have.
	redacts bool
	filter  string // of the publication

	row      *verify.Row  // nil if none was found
	filtered bool         // filter has rejected the row
	unread   string       // why the table could not be searched
	event    router.Event // of row; without a topic if that is no valid event
	fault    *router.RouteError
	former   []string // the topics that the row could choose before a rename
	rows     int      // that have the id, as far as they were read

	writers   map[string][]ownership.Writer // the other connectors, by topic; nil until needed
	ambiguity string                        // why the records that were found may be of another event
}

func (f *finder) newEventTarget(outbox string) (*eventTarget, error) {
	if f.o.Event == "" {
		return nil, connector.Usagef("%s is an outbox; give the event's id with --event", outbox)
	}
	f.answer.Table = outbox
	return &eventTarget{finder: f, outbox: outbox, id: f.o.Event}, nil
}

func (f *finder) findMessage(ctx context.Context) (outcome, error) {
	t, err := f.newEventTarget(f.o.Table)
	if err != nil {
		return outcome{}, err
	}
	return t.find(ctx)
}

func (f *finder) findEvent(ctx context.Context, table snapshot.Table) (outcome, error) {
	t, err := f.newEventTarget(table.String())
	if err != nil {
		return outcome{}, err
	}
	if t.rel, err = f.describe(ctx, table); err != nil {
		return outcome{}, err
	}
	if t.filter, err = f.filterOf(ctx, table); err != nil {
		return outcome{}, err
	}
	read := func(test string) (snapshot.MVCC, error) { return t.readRow(ctx, test) }
	if t.check, err = f.probe.Check(ctx, table, t.rel, read); err != nil {
		return outcome{}, err
	}
	return t.find(ctx)
}

// readRow looks for the event's row. If the table cannot be searched, the topics still can.
func (t *eventTarget) readRow(ctx context.Context, test string) (_ snapshot.MVCC, err error) {
	if t.form, err = t.router.RowForm(t.rel); err != nil {
		return snapshot.MVCC{}, err
	}
	t.redacts = t.form.Redacts()
	q, err := t.query(ctx)
	if err != nil {
		return snapshot.MVCC{}, err
	}
	read, err := t.readRows(ctx, q, test)
	if refusal, refused := errors.AsType[*checkpoint.Refusal](err); refused {
		t.unread, err = refusal.What, nil
	}
	t.filtered = read.filtered && t.form.IDColumn() != "" // otherwise that may be the row of another event
	if t.filtered {
		t.rows++
	}
	for i := 0; err == nil && i < len(read.rows); i++ {
		err = t.offer(&read.rows[i])
	}
	return read.snapshot, err
}

// query selects the rows that may have the id.
func (t *eventTarget) query(ctx context.Context) (q rowQuery, err error) {
	q = rowQuery{rel: t.rel, filter: t.filter, limit: 2} // a second row makes the id ambiguous
	i := slices.IndexFunc(t.rel.Columns, func(c replication.Column) bool { return c.Name == t.form.IDColumn() })
	if i < 0 { // the id is inside a column
		q.limit = maxRows
		q.condition = fmt.Sprintf("pg_catalog.strpos(ROW(%s)::text, %s) > 0", q.columns(), snapshot.Literal(t.id))
		return q, nil
	}
	if t.id, err = t.canonical(ctx, t.rel.Columns[i], t.id); err != nil {
		return q, err
	}
	condition, err := postgres.Get(ctx, t.conn, func() (func([]string) string, error) {
		return snapshot.KeyCondition(ctx, t.conn, t.rel.OID, []string{t.form.IDColumn()})
	})
	if err != nil {
		return q, err
	}
	q.condition = condition([]string{t.id})
	return q, nil
}

// offer takes a row if it is the event's.
func (t *eventTarget) offer(row *verify.Row) error {
	event, err := t.form.Event(row.Tuple)
	fault, invalid := errors.AsType[*router.RouteError](err)
	if err != nil && !invalid {
		return err
	}
	if t.form.IDColumn() != "" || string(event.ID) == t.id {
		// The next row overwrites the bytes of this event.
		event.Topic = strings.Clone(event.Topic)
		event.Key, event.Value = bytes.Clone(event.Key), bytes.Clone(event.Value)
		t.row, t.event, t.fault, t.rows = row, event, fault, t.rows+1
		t.id = cmp.Or(string(event.ID), t.id)
	}
	return nil
}

func (t *eventTarget) find(ctx context.Context) (outcome, error) {
	a := &t.answer
	a.Key = jsonString(t.id)
	const askOther = "if another connector sends such rows, repeat this command with its file"
	switch {
	case t.rows > 1:
		return ambiguous("several rows of " + t.outbox + " have it"), nil
	case t.filtered:
		return outcome{Excluded, "the row exists, but the publication's row filter leaves it out", askOther}, nil
	case t.event.LeftOut:
		return outcome{Excluded, "the row exists, but the condition where of its outbox entry leaves it out", askOther}, nil
	}
	topics, home, err := t.topics(ctx)
	if err != nil {
		return outcome{}, err
	}
	if e := t.event; e.Topic != "" {
		var row object
		row.add("topic", jsonString(e.Topic))
		row.add("key", asJSON(e.Key))
		row.add("value", asJSON(e.Value))
		a.Row, a.rowText = row.close(), "for "+e.Topic+": "+eventText(e.Key, e.Value)
	}
	l, err := t.look(ctx, t, topics, home)
	if err != nil {
		return outcome{}, err
	}
	found := l.records.found()
	for _, r := range slices.Backward(found[max(len(found)-t.o.Records, 0):]) {
		shown := Record{Place: placeOf(r), Op: "event", Withheld: []string{"key", "value"}}
		if !t.redacts || t.isSame(r) {
			shown.Value, shown.text, shown.Withheld = asJSON(r.Value), eventText(r.Key, r.Value), nil
		}
		a.Records = append(a.Records, shown)
	}
	a.DeadLetters = l.letters.shown(func(string) bool { return t.redacts })
	return t.judge(ctx, l)
}

func eventText(key, value []byte) string {
	return "key=" + tail.Show(key) + " value=" + tail.Show(value)
}

// topics returns the topics that the outbox may have used. If there is a row, its topic is first, and the change names
// its partition. The event is in one of the others if an update has changed the column that chooses the topic.
func (t *eventTarget) topics(ctx context.Context) ([]string, *replication.Change, error) {
	pattern := t.topicGlob()
	schema, table, _ := strings.Cut(t.outbox, ".")
	if own := t.event.Topic; own != "" {
		state, err := gapstate.Of(t.cp)
		if err != nil {
			return nil, nil, err
		}
		entry := t.router.OutboxEntry(t.rel)
		t.former = absent.FormerTopics(t.cp, t.o.Router, state, entry)
		others := slices.Concat(absent.PossibleTopics(t.cp, t.o.Router, entry, schema, table), t.former)
		slices.Sort(others)
		others = slices.DeleteFunc(slices.Compact(others), func(topic string) bool { return topic == own })
		home := &replication.Change{Op: replication.OpRead, Relation: t.rel, New: t.row.Tuple}
		return append([]string{own}, others...), home, nil
	}
	// The checkpoint also knows the topics that Kafka does not list for lack of an ACL.
	topics := slices.Collect(maps.Keys(t.cp.Partitions))
	listed, err := kafka.ListAll(ctx, t.kafka.Client)
	if err != nil {
		return nil, nil, err
	}
	if isFixed := !strings.Contains(pattern, "*"); isFixed || t.o.Polling { // a glob also fits the topics of others
		topics = append(topics, listed.Names()...)
	}
	topics = slices.DeleteFunc(topics, func(topic string) bool {
		return topic == t.o.Router.DeadLetterTopic || topic == t.o.Checkpoint.Topic
	})
	slices.Sort(topics)
	return tail.Matching(slices.Compact(topics), pattern, schema, table), nil, nil
}

// topicGlob returns the outbox's entry in Options.EventTopics.
func (t *eventTarget) topicGlob() string {
	if pattern, isPrefix := t.o.EventTopics[t.outbox]; isPrefix {
		return pattern
	}
	return glob.Value(t.o.EventTopics, t.outbox)
}

// match implements target.
func (t *eventTarget) match(ctx context.Context, r *kgo.Record) (bool, error) {
	if undelivered.EventID(r) != t.id || t.isForeign(r) {
		return false, nil
	}
	key, value := t.o.Registry != nil, t.o.Registry != nil
	if t.form != nil {
		key, value = t.form.Registered()
	}
	if err := t.decode(ctx, r, key, value); err != nil {
		return false, err
	}
	return !t.isElsewhere(r.Topic) || t.isSame(r), nil // there, the id alone may be another outbox's
}

// isElsewhere reports whether the event's row chooses another topic.
func (t *eventTarget) isElsewhere(topic string) bool {
	return t.event.Topic != "" && topic != t.event.Topic
}

// isForeign reports whether a record's header names another outbox or connector.
func (t *eventTarget) isForeign(r *kgo.Record) bool {
	if t.check != nil {
		return !t.check.Owns(r)
	}
	source := fold.Header(r, extras.SharingHeader)
	return source != nil && string(source) != t.o.Router.Name+"."+t.outbox
}

// isSame reports whether a record has the content of the event's row.
func (t *eventTarget) isSame(r *kgo.Record) bool {
	switch {
	case t.event.Topic == "":
		return false
	case t.check != nil:
		return t.check.SameEvent(t.event, r)
	}
	return bytes.Equal(r.Key, t.event.Key) && bytes.Equal(r.Value, t.event.Value)
}

// delivered implements target. Another outbox may have used the same id in the topic, so a row's content must match.
func (t *eventTarget) delivered(ctx context.Context, found []*kgo.Record) (_ bool, _ int, err error) {
	if t.event.Topic != "" {
		isEvent := func(r *kgo.Record) bool {
			isOwnTopic := !t.isElsewhere(r.Topic) || slices.Contains(t.former, r.Topic)
			return isOwnTopic && t.isSame(r)
		}
		return slices.ContainsFunc(found, isEvent), len(found), nil
	}
	for _, r := range found {
		if t.ambiguity, err = t.whyAmbiguous(ctx, r); err != nil || t.ambiguity == "" {
			return err == nil, len(found), err
		}
	}
	return false, len(found), nil
}

// isLetter implements target.
func (t *eventTarget) isLetter(r *kgo.Record) bool {
	if t.rel == nil {
		return string(fold.Header(r, "id")) == t.id && text(fold.Member(r.Value, `"message"`), `"prefix"`) == t.outbox
	}
	id := string(fold.Header(r, "id")) // present if the id is inside a column
	if column := t.form.IDColumn(); column != "" {
		id = text(fold.Member(r.Value, `"row"`), string(jsonString(column)))
	}
	return id == t.id && text(r.Value, `"table"`) == t.outbox
}

// await implements target.
func (t *eventTarget) await(ctx context.Context) (outcome, error) {
	switch {
	case t.o.Polling:
		return t.awaitPoller(ctx), nil
	case t.check == nil:
		return t.awaitConnector(ctx)
	}
	return t.awaitTable(ctx, t.outbox, t.check)
}
