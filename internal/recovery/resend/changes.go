package resend

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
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
}

// change is a change of a table in a topic.
type change struct {
	topic string
	id    checkpoint.ChangeID
}

// PassChanges moves a position past the last transaction of which the topic of a table has a change. The stream would
// send that change again. A record counts only if the WAL has a change for its topic at its position.
func PassChanges(ctx context.Context, o Options, from checkpoint.Position) (Progress, error) {
	p := Progress{Position: from}
	found, last, err := readChanges(ctx, o, from)
	if err != nil || len(found) == 0 {
		return p, err
	}
	var present int64 // in the current transaction
	w := &walk{o: &o, topics: kafka.NewTopics(o.Client), dryRun: true}
	w.onEvent = func(checkpoint.ChangeID, *replication.Change) error { return nil }
	w.onChange = func(id checkpoint.ChangeID, c *replication.Change) {
		table, isCaptured := o.Tables[c.Relation.OID]
		switch {
		case !isCaptured, id.Before(from.Next()):
		case found[change{table.Topic, id}]:
			present++
		case slices.Contains(o.WAL.Spec.Router.Skip, c.Op): // it has no record
		case !table.IsRepaired && p.Lagging == "":
			p.Lagging = c.Relation.Schema + "." + c.Relation.Name
		}
	}
	w.onEnd = func(end checkpoint.Position) {
		if p.Lagging != "" {
			p.Repeated += present
		} else if present > 0 {
			p.Position = end
		}
		present = 0
	}
	err = w.run(ctx, max(o.WAL.Oldest, from.Next().CommitLSN), last+1)
	return p, err
}

// readChanges returns the changes from a position on that the connector may have written to the topics of its tables,
// and their highest commit LSN.
func readChanges(
	ctx context.Context, o Options, from checkpoint.Position,
) (found map[change]bool, last checkpoint.LSN, _ error) {
	// A record from before the last move may belong to a lost commit, to another server, or to a rewound range.
	since := slices.MaxFunc([]time.Time{time.UnixMilli(0), o.State.Moved, o.WAL.Live.Position.CommitTime.Add(-clockSkew)},
		time.Time.Compare)
	found = map[change]bool{}
	own := undelivered.Letters{Options: o.WAL.Spec.Router}
	add := func(r *kgo.Record) error {
		commit, seq, isRead, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
		id := checkpoint.ChangeID{CommitLSN: commit, Seq: seq}
		isStreamed := err == nil && !isRead && fold.Header(r, "replay") == nil && !own.IsForeign(r)
		if isStreamed && !id.Before(from.Next()) && commit < o.WAL.DB.WALEnd {
			found[change{r.Topic, id}], last = true, max(last, commit)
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
