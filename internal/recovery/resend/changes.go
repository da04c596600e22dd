package resend

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Table is a captured table that is no outbox.
type Table struct {
	Topic string
	// IsRepaired means that the next start replaces the changes that its topic lacks, by a read or a comparison.
	IsRepaired bool
}

// Progress is where the connector continues.
type Progress struct {
	// Position follows the last event or change that was delivered to any cluster, as far as that shows.
	Position checkpoint.Position
	// Repeated counts the changes after Position that their topics have. Position cannot pass them, because the topic of
	// the table Lagging lacks an earlier change, which nothing would replace.
	Repeated int64
	Lagging  string
	// Version is the highest one of the passed changes. The rest of their transaction must get higher ones.
	Version int64
}

// change is a change of a table in a topic.
type change struct {
	topic string
	id    checkpoint.ChangeID
}

// copies describes the records that a topic has of a change.
type copies struct {
	records int
	version int64 // the highest, with format.version
}

// PassChanges moves a position past the last transaction of which the topic of a table has a change. The stream would
// send that change again. A record counts only if the WAL has a change for its topic at its position. If a topic lacks
// a change that nothing would replace, the position stays before it, and may cut its transaction.
func PassChanges(ctx context.Context, o Options, from checkpoint.Position) (Progress, error) {
	p := Progress{Position: from}
	found, last, err := readChanges(ctx, o, from)
	if err != nil || len(found) == 0 {
		return p, err
	}
	var present, passed int64 // in the current transaction
	w := &walk{o: &o, topics: kafka.NewTopics(o.Client), dryRun: true}
	b := router.NewBatch(o.WAL.Spec.Limits)
	w.onEvent = func(checkpoint.ChangeID, *replication.Change) error { return nil }
	w.onChange = func(id checkpoint.ChangeID, c *replication.Change) {
		table, isCaptured := o.Tables[c.Relation.OID]
		has := found[change{table.Topic, id}]
		isSkipped := has.records == 0 && slices.Contains(o.WAL.Spec.Router.Skip, c.Op)
		if !isCaptured || id.Before(from.Next()) || isSkipped {
			return
		}
		if !table.IsRepaired && p.Lagging == "" && w.needsMore(ctx, c, has.records, b) {
			p.Lagging = c.Relation.Schema + "." + c.Relation.Name
		}
		if has.records == 0 {
			return
		}
		present++
		if p.Lagging == "" {
			p.Version = max(p.Version, has.version)
		}
		if p.Lagging == "" && w.cursor.MayCut() {
			p.Position, passed = w.cursor.Cut(checkpoint.Position{LSN: id.CommitLSN}), present
		}
	}
	w.onEnd = func(end checkpoint.Position) {
		if p.Lagging != "" {
			p.Repeated += present - passed
		} else if present > 0 {
			p.Position = end
		}
		present, passed = 0, 0
	}
	err = w.run(ctx, max(o.WAL.Oldest, from.Next().CommitLSN), last+1)
	return p, err
}

// needsMore reports whether a change has more than so many records. A mirror may end between those of a delete, a key
// change or a truncate. If the change can no longer be routed, the stream could not add any either.
func (w *walk) needsMore(ctx context.Context, c *replication.Change, records int, b *router.Batch) bool {
	hasOne := len(c.Old) == 0 && c.Op != replication.OpTruncate
	if records == 0 || hasOne {
		return records == 0
	}
	b.Reset()
	isRouted := w.route(ctx, c, b) == nil
	b.Added(0, func(_ *router.Topic, n int, _, _ bool) { records -= n })
	return isRouted && records < 0
}

// readChanges returns the changes from a position on that the connector may have written to the topics of its tables,
// and their highest commit LSN.
func readChanges(
	ctx context.Context, o Options, from checkpoint.Position,
) (found map[change]copies, last checkpoint.LSN, _ error) {
	// A record from before the last move may belong to a lost commit, to another server, or to a rewound range.
	since := slices.MaxFunc([]time.Time{time.UnixMilli(0), o.State.Moved, o.WAL.Live.Position.CommitTime.Add(-clockSkew)},
		time.Time.Compare)
	found = map[change]copies{}
	own := undelivered.Letters{Options: o.WAL.Spec.Router}
	add := func(r *kgo.Record) error {
		commit, seq, isRead, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
		id := checkpoint.ChangeID{CommitLSN: commit, Seq: seq}
		isStreamed := err == nil && !isRead && fold.Header(r, "replay") == nil && !own.IsForeign(r)
		if isStreamed && !id.Before(from.Next()) && commit < o.WAL.DB.WALEnd {
			has := found[change{r.Topic, id}]
			version, err := strconv.ParseInt(string(fold.Header(r, extras.HeaderVersion)), 10, 64)
			if err == nil && o.WAL.Spec.Router.Version { // otherwise the header may be a column's
				has.version = max(has.version, version)
			}
			has.records++
			found[change{r.Topic, id}], last = has, max(last, commit)
		}
		return nil
	}
	topics := map[string]bool{}
	for _, table := range o.Tables {
		topics[table.Topic] = true
	}
	for topic := range topics {
		if err := readSince(ctx, o.Client, topic, since, add); err != nil {
			return nil, 0, &absent.ReadError{Topic: topic, Err: err}
		}
	}
	return found, last, nil
}

// readSince reads each partition of a topic from its first record that was written at a time or later.
func readSince(ctx context.Context, client *kafka.Client, topic string, since time.Time, handle func(*kgo.Record) error) error {
	reader := fold.NewReader(client, memory)
	_, ends, err := reader.List(ctx, topic)
	if err != nil || fold.Span(nil, ends[topic]) == 0 {
		return err
	}
	listed, err := kadm.NewClient(client).ListOffsetsAfterMilli(ctx, since.UnixMilli(), topic)
	if err = cmp.Or(err, listed.Error()); err != nil {
		return err
	}
	start := fold.Offsets{}
	listed.Each(func(o kadm.ListedOffset) { start[o.Partition] = o.Offset })
	return reader.Read(ctx, topic, start, ends[topic], handle)
}
