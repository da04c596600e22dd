package resend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/router/lookup"
)

// walk is one pass over the events in the WAL. It routes them as the connector would.
type walk struct {
	o      *Options
	topics *kafka.Topics
	dryRun bool // no topic is created, and no schema is registered

	// onEvent is called with each insert into an outbox, and each logical message. It may call route.
	onEvent func(id checkpoint.ChangeID, c *replication.Change) error
	// onChange, if not nil, is called with each change of a table that is no outbox.
	onChange func(id checkpoint.ChangeID, c *replication.Change)
	// onEnd is called with the position after each transaction, and after each message outside of one.
	onEnd func(checkpoint.Position)

	router  *router.Router
	inserts *outbox.Inserts
	cursor  replication.CutCursor          // of the current transaction
	began   map[uint32]checkpoint.ChangeID // Member.EventsFrom, by OID
}

// run passes what was committed from one LSN on, and before another. It needs a new stream at each publication's
// horizon, because a publication cannot decode earlier WAL.
func (w *walk) run(ctx context.Context, from, until checkpoint.LSN) error {
	w.began = map[uint32]checkpoint.ChangeID{}
	for _, m := range w.o.WAL.Live.Members {
		if m.Outbox {
			w.began[m.OID] = m.EventsFrom
		}
	}
	ends := []checkpoint.LSN{until}
	for _, p := range w.o.WAL.Live.Publications {
		ends = append(ends, min(p.Horizon, until))
	}
	slices.Sort(ends)
	for _, end := range ends {
		if end <= from {
			continue
		}
		if w.o.WAL.SelectPublications(from); len(w.o.WAL.Publications) > 0 {
			if err := w.read(ctx, from, end); err != nil {
				return err
			}
		}
		from = end
	}
	return nil
}

// endOf returns the LSN up to which a walk has all that is delivered at p, including a cut transaction.
func endOf(p checkpoint.Position) checkpoint.LSN { return max(p.LSN, p.Cut.CommitLSN+1) }

// read is run for WAL that has no horizon in it.
func (w *walk) read(ctx context.Context, from, until checkpoint.LSN) error {
	stream, err := w.o.WAL.Open(ctx, from)
	if err != nil {
		return err
	}
	defer stream.Abort()
	if err := w.openRouter(ctx, stream); err != nil {
		return err
	}
	for {
		ev, err := stream.Next(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("read the WAL again: %w", err)
		case ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= until,
			ev.Kind == replication.KindProgress && ev.LSN >= until:
			return nil
		case ev.Kind == replication.KindBegin:
			w.cursor = replication.NewCutCursor(ev.Txn, w.o.Delivered)
		case ev.Kind == replication.KindCommit:
			w.onEnd(checkpoint.Position{LSN: ev.Txn.EndLSN, CommitLSN: ev.Txn.CommitLSN, CommitTime: ev.Txn.CommitTime})
		case ev.Kind != replication.KindChange:
		case ev.Change.Txn != nil:
			w.cursor.Locate(ev.Change)
			err = w.handle(ctx, checkpoint.ChangeID{CommitLSN: ev.Change.Txn.CommitLSN, Seq: ev.Change.Seq}, ev.Change, from)
		case ev.Change.LSN > until:
			return nil
		default:
			err = w.handle(ctx, checkpoint.ChangeID{CommitLSN: ev.Change.LSN - 1}, ev.Change, from) // as in its header
			w.onEnd(checkpoint.Beginning(ev.Change.LSN))
		}
		if err != nil {
			return err
		}
	}
}

// handle passes a change to onEvent or onChange, unless it was committed before from.
func (w *walk) handle(ctx context.Context, id checkpoint.ChangeID, c *replication.Change, from checkpoint.LSN) error {
	w.router.Observe(c)
	if moved := w.router.Moved(c); moved || id.CommitLSN < from {
		return nil
	}
	if c.Relation == nil {
		return w.onEvent(id, c)
	}
	isOutbox := w.router.OutboxEntry(c.Relation) != nil
	if !isOutbox && w.onChange != nil {
		w.onChange(id, c)
	}
	if c.Op != replication.OpCreate || !isOutbox || id.Before(w.began[c.Relation.OID]) {
		return nil
	}
	if fate, err := w.inserts.Decide(ctx, c); fate != outbox.Sent || err != nil {
		return err
	}
	return w.onEvent(id, c)
}

// errNoDeadLetters is the error for an event that cannot be routed, if there is no dead-letter topic either.
var errNoDeadLetters = errors.New("an event cannot be routed")

// isUnroutableError reports whether an error of route is the event's fault.
func isUnroutableError(err error) bool {
	_, stops := errors.AsType[*router.StopError](err)
	return stops || errors.Is(err, errNoDeadLetters)
}

// openRouter prepares route for the changes of a stream, or for existing rows if that is nil.
func (w *walk) openRouter(ctx context.Context, stream *replication.Stream) error {
	wal := w.o.WAL
	o := wal.Spec.Router
	o.Database, o.Replay, o.Encoding.DryRun = wal.DB.Name, w.o.Replay, w.dryRun
	o.CommitVersions = true
	if w.dryRun {
		o.OnDeadLetter = nil
	}
	o.OnFailedEvent = func(extras.FailedEvent) error { // the connector has passed it, so it cannot wait
		if o.DeadLetterTopic == "" {
			return errNoDeadLetters
		}
		return nil
	}
	if _, err := lookup.Bind(ctx, wal.Conn, &o, wal.Live.Bindings.Clone(), 0); err != nil {
		return err
	}
	in := connector.RouterInput{Options: o, Topics: w.topics, Lookup: wal.Lookup, Checkpoint: wal.Live}
	in.Lineage = lineage.New(wal.Spec.Lineage(), wal.Live)
	var source *connector.RouterStream
	if stream != nil {
		source = &connector.RouterStream{Source: stream, Logger: zerolog.Nop()}
	}
	r, err := connector.NewRouter(ctx, in, source)
	if err != nil {
		return err
	}
	w.router = r.Router
	w.inserts = &outbox.Inserts{
		Skip: o.SkipsMarked, Router: w.router, Conn: wal.Conn, Lookup: wal.Lookup, Members: wal.Live.Members,
		WALEnd: wal.DB.WALEnd, Logger: zerolog.Nop(), // the connector has reported them
		Preview: stream.Previewer(),
	}
	return nil
}

// route appends the record of an event to b, if it has one.
func (w *walk) route(ctx context.Context, c *replication.Change, b *router.Batch) error {
	for {
		err := w.router.Route(c, b)
		missing, needsTopic := errors.AsType[*router.MissingTopicError](err)
		if !needsTopic {
			return err
		}
		err = w.addTopic(ctx, missing.Topic, c)
		if _, invalid := errors.AsType[*router.TopicNameError](err); invalid && w.router.RejectTopic(c, missing.Topic, err) {
			continue // it becomes a dead letter
		}
		if err != nil {
			return err
		}
	}
}

func (w *walk) addTopic(ctx context.Context, name string, c *replication.Change) error {
	o := w.o.WAL.Spec
	spec := o.Topics.Uncompacted()
	if entry := connector.OutboxOf(w.router, o.Router, c); entry != nil && name != o.Router.DeadLetterTopic {
		spec = o.Topics.ForEvents(entry)
	}
	if !w.dryRun {
		return w.topics.Ensure(ctx, []string{name}, spec)
	}
	if err := w.topics.Preview(ctx, []string{name}, spec); err != nil {
		return err
	}
	t, live := w.topics.Lookup(name), &w.o.WAL.Live
	t.KeyPartitions = min(cmp.Or(live.KeyPartitions[name], live.Partitions[name]), t.Partitions) // as a producer would
	return nil
}
