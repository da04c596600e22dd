package router

import (
	"errors"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// This file connects package outbox to the Router.

// Outboxes maps the OIDs of outbox tables to their configured "schema.table" names. Their rows are then events even
// if the WAL has the table under another name. Call it before the first change.
func (r *Router) Outboxes(entries map[uint32]string) { r.outboxes = entries }

// OutboxEntry returns the options of an outbox table, or nil for other tables. They name the table even if its entry
// is a pattern. The caller must not modify them.
func (r *Router) OutboxEntry(rel *replication.Relation) *outbox.Options {
	name, ok := r.outboxes[rel.OID]
	if !ok {
		name = rel.Schema + "." + rel.Name
	}
	var best *outbox.Options
	bestEntry := ""
	for i := range r.o.Outbox {
		o := &r.o.Outbox[i]
		entry := o.Schema + "." + o.Table
		if glob.Covers(entry, name) && (best == nil || glob.Precedes(entry, bestEntry)) {
			best, bestEntry = o, entry
		}
	}
	if best == nil || bestEntry == name {
		return best
	}
	named := *best
	named.Schema, named.Table, _ = strings.Cut(name, ".")
	return &named
}

// OutboxColumns recognises the columns of the outbox table rel.
func (r *Router) OutboxColumns(rel *replication.Relation) (outbox.Columns, error) {
	// As for a row: while an event waits for a corrected entry, the rows before it must be read and marked.
	p, err := r.newPlan(&replication.Change{Op: replication.OpRead, Relation: rel})
	if err != nil {
		return outbox.Columns{}, err
	}
	if p.outbox == nil {
		return outbox.Columns{}, errors.New(p.label + " is not an outbox table")
	}
	return p.outbox.Columns(), nil
}

// OutboxUses returns what each column of an outbox table is used for, by column name. rel must have passed Check.
func (r *Router) OutboxUses(rel *replication.Relation) (map[string][]string, error) {
	p, err := r.newPlan(&replication.Change{Relation: rel})
	if err != nil || p.outbox == nil {
		return nil, err
	}
	return p.outbox.Uses(), nil
}

// EventUses is OutboxUses for the columns of a streamed insert. It is nil for an invalid row, and Route has the error.
func (r *Router) EventUses(c *replication.Change) map[string][]string {
	p, err := r.plan(c)
	if err != nil || p.outbox == nil {
		return nil
	}
	return p.outbox.Uses()
}

// HasBinaryKey reports whether the events of an outbox table have the bytes of a bytea column as their keys.
func (r *Router) HasBinaryKey(rel *replication.Relation) (bool, error) {
	p, err := r.newPlan(&replication.Change{Relation: rel})
	return err == nil && p.outbox != nil && p.outbox.HasBinaryKey(), err
}

// Backlog calls outbox.NewBacklog with the Router's types.
func (r *Router) Backlog(rel *replication.Relation, seq string, facts replication.ColumnFacts) (outbox.Backlog, error) {
	return outbox.NewBacklog(rel, seq, facts, r.typeOf)
}

// Moved reports whether c only moves an outbox row to another partition, and so is not an event. It must be called for
// every change of a transaction, in order. See outbox.Moves.
func (r *Router) Moved(c *replication.Change) bool {
	return len(r.o.Outbox) > 0 && r.moves.Moved(c, r.outboxOf)
}

// EventID returns the id of the event that an insert into an outbox would become, for a message. isEvent is false if
// where leaves the row out. For an invalid row the id may be empty, and Route has the error.
func (r *Router) EventID(c *replication.Change) (id string, isEvent bool) {
	p, err := r.plan(c)
	if err != nil || p.outbox == nil || refuseCutEvent(c) != nil {
		return "", true
	}
	r.scratch.Reset()
	r.event = outbox.Event{}
	row, err := p.redactRow(c.New)
	if err == nil {
		err = p.outbox.AppendEvent(&r.event, &r.scratch, row)
	}
	return strings.ToValidUTF8(cutText(string(r.event.ID)), "_"), err != nil || !r.event.LeftOut
}

// Generated registers the database-generated columns of an outbox table, for Moved. Call it before the first change.
func (r *Router) Generated(oid uint32, columns []string) { r.moves.Generated(oid, columns) }

func (r *Router) outboxEnv() outbox.Env {
	env := outbox.Env{
		Name: r.o.Name, Prefix: r.o.Prefix, TopicPrefix: r.o.TopicPrefix, ValidTopic: r.validEventTopic,
		ContentType: r.wire.Value.ContentType(),
		Column:      func(c replication.Column, t *format.Type) format.Append { return r.shape.column(c, t, &r.enc).append },
	}
	for _, h := range contextHeaders(r.o) {
		env.Headers = append(env.Headers, outbox.Header{Key: h.name, Value: h.value})
	}
	return env
}

// planMessages compiles the outboxes that are logical messages.
func (r *Router) planMessages() error {
	r.messageOutboxes = map[string]*outbox.Plan{}
	for i := range r.o.Outbox {
		o := &r.o.Outbox[i]
		if o.Prefix == "" {
			continue
		}
		p, err := outbox.Compile(outbox.MessageSource(o.Prefix), o, r.outboxEnv())
		if err != nil {
			return fmt.Errorf("outbox message-prefix %s: %w", o.Prefix, err)
		}
		r.messageOutboxes[o.Prefix] = p
	}
	return nil
}

// messageEvent turns a logical message into an event on its topic.
func (r *Router) messageEvent(p *outbox.Plan, c *replication.Change, b *Batch) error {
	r.scratch.Reset()
	r.event = outbox.Event{}
	if memlimit.IsCut(c.Message.Content) {
		return refuseCut("the message", c.Message.Content)
	}
	row, err := p.MessageRow(c.Message.Content)
	if err != nil {
		return asRouteError(err)
	}
	return r.appendOutbox(p, row, c, b, nil)
}

// outboxOf returns the outbox plan for a change, or nil if the change does not belong to an outbox.
func (r *Router) outboxOf(c *replication.Change) *outbox.Plan {
	if c.Relation == nil {
		return r.messageOutboxes[c.Message.Prefix]
	}
	p, err := r.plan(c)
	if err != nil {
		return nil
	}
	return p.outbox
}

// outboxEvent turns an inserted outbox row into an event on its topic.
func (r *Router) outboxEvent(p *tablePlan, c *replication.Change, b *Batch) error {
	r.scratch.Reset()
	if err := refuseCutEvent(c); err != nil {
		r.event = outbox.Event{}
		return err
	}
	row, err := p.redactRow(c.New)
	if err != nil {
		return err
	}
	return r.appendOutbox(p.outbox, row, c, b, p.sourceID)
}

// appendOutbox appends the event for a table row or a decoded message. sourceID is as in tableSharing.
func (r *Router) appendOutbox(
	p *outbox.Plan, row replication.Tuple, c *replication.Change, b *Batch, sourceID []byte,
) error {
	if err := p.AppendEvent(&r.event, &r.scratch, row); err != nil {
		return asRouteError(err)
	}
	ev := &r.event
	if ev.LeftOut {
		r.Exclude(c, b)
		return nil
	}
	topic := r.topics.Lookup(ev.Topic)
	if topic == nil {
		if rejected, ok := r.rejection(ev.Topic); ok {
			return &RouteError{Reason: ReasonRoute, Detail: rejected.why, rejected: &rejected}
		}
		return &MissingTopicError{Topic: ev.Topic}
	}
	if err := r.checkHold(p, topic); err != nil {
		return err
	}
	rec := Record{topic: topic}
	converted, err := r.putEvent(p, b, &rec)
	if err != nil {
		return err
	}
	at := len(b.headers)
	for _, h := range ev.Headers {
		b.headers = append(b.headers, header{name: h.Key, value: b.put(h.Value)})
	}
	r.putContext(c, b, b.headers[at:])
	r.positionHeader(c, b)
	b.putSource(sourceID)
	rec.headers = span{at: at, n: len(b.headers) - at}
	if converted {
		r.wire.addOverflow(b, &rec)
	}
	switch {
	case ev.Partition >= 0:
		if n := topic.partitions(); ev.Partition >= int64(n) {
			return &RouteError{Reason: ReasonRoute, Detail: fmt.Sprintf(
				"the row selects partition %d, but topic %s has %d partitions, numbered from 0; "+
					"correct the row's column, or add partitions", ev.Partition, ev.Topic, n)}
		}
		rec.where, rec.partition = placeAt, int32(ev.Partition)
	case ev.Key == nil:
		rec.where = placeFirst
	}
	if err := r.add(b, rec, ev.Topic); err != nil {
		return err
	}
	if !isRepair(c) { // a late event says nothing about the application's numbers
		p.CheckSequence(row, r.o.OnSequenceFault)
	}
	return nil
}

// asRouteError converts an *outbox.RowError to a *RouteError, so that the row can become a dead letter.
func asRouteError(err error) error {
	if row, ok := errors.AsType[*outbox.RowError](err); ok {
		return &RouteError{Reason: row.Reason, Detail: row.Detail}
	}
	return err
}

// Mapping returns the mapping of an outbox table, or nil if its columns are found by their names.
func (r *Router) Mapping(c *replication.Change) (extras.Mapping, error) {
	o := r.OutboxEntry(c.Relation)
	if o == nil || r.o.Mapper == nil {
		return nil, nil
	}
	rows := extras.OutboxRows{OID: c.Relation.OID, Table: o.Schema + "." + o.Table}
	if c.Txn != nil {
		rows.XID = uint64(c.Txn.XID)
	}
	for _, column := range c.Relation.Columns {
		rows.Columns = append(rows.Columns, column.Name)
	}
	return r.o.Mapper(rows)
}

// compileOutbox plans the events of a table. If events can wait, those that do not fit their entry do so. A check of
// the table, whose change has no operation, fails instead.
func (r *Router) compileOutbox(s outbox.Source, o *outbox.Options, first *replication.Change) (*outbox.Plan, error) {
	m, err := r.Mapping(first)
	if err != nil {
		return nil, err
	}
	s.Mapping, s.FailRows = m, r.o.OnFailedEvent != nil && first.Op != 0
	return outbox.Compile(s, o, r.outboxEnv())
}
