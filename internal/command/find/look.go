package find

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

const (
	// firstRound is how long the search runs before it waits for the connector. A change that was just committed would
	// otherwise be looked for in old records until the budget ends.
	firstRound = 2 * time.Second
	// firstLetters is how much of the dead-letter topic is read even for a key that is delivered.
	firstLetters = 4 << 20
)

// target is a key or an event.
type target interface {
	// match selects the records of its topics. It may decode them in place.
	match(context.Context, *kgo.Record) (bool, error)
	// delivered reports whether the matches so far show that it has arrived, and how many of them count as shown.
	delivered(context.Context, []*kgo.Record) (yes bool, records int, _ error)
	isLetter(*kgo.Record) bool
	// await waits for the connector, and returns an outcome if the target may still be on its way.
	await(context.Context) (outcome, error)
}

// look is the search for one target.
type look struct {
	*finder
	target  target
	records *search
	letters *letters
	// pending is the result of target.await. It is zero if that was not needed.
	pending outcome
	arrived bool
}

// look searches the topics and the dead letters. home is the change whose partition is read first, or nil. It belongs
// in the first topic, so the others are read only if it cannot be on its way there.
func (f *finder) look(ctx context.Context, t target, topics []string, home *replication.Change) (*look, error) {
	l := &look{finder: f, target: t, letters: f.newLetters(t.isLetter)}
	l.records = f.newSearch(topics, func(r *kgo.Record) (bool, error) { return t.match(ctx, r) })
	if home != nil {
		l.records.topics, l.records.home = topics[:1], f.homeOf(ctx, topics[0], home)
	}
	defer l.records.describe(&f.answer.Searched)
	if err := l.letters.read(ctx, false, min(firstLetters, f.budget.left()/4)); err != nil {
		return nil, err
	}
	deadline := time.Now().Add(firstRound)
	isRoundOver := func() bool { return time.Now().After(deadline) || f.budget.used > f.budget.limit/2 }
	pauses := func() bool { return !l.arrived && isRoundOver() }
	if err := l.round(ctx, false, pauses); err != nil || l.arrived {
		return l, err
	}
	var err error
	if l.pending, err = t.await(ctx); err != nil {
		return nil, err
	}
	// A transaction that has committed may still look open in a partition. A connector that is behind may have left one
	// open for minutes.
	caughtUp := l.pending.result == ""
	if err := l.letters.read(ctx, caughtUp, f.budget.left()/2); err != nil {
		return nil, err
	}
	if caughtUp {
		l.records.topics = topics
	}
	if err := l.round(ctx, caughtUp, func() bool { return false }); err != nil || l.arrived {
		return l, err
	}
	return l, l.letters.read(ctx, false, f.budget.left())
}

func (f *finder) newSearch(topics []string, match func(*kgo.Record) (bool, error)) *search {
	return &search{
		client: f.kafka.Client, topics: topics, budget: &f.budget, since: f.o.Since, wanted: f.o.Records, match: match,
	}
}

// round reads the topics up to their current end, until the target has arrived with enough records.
func (l *look) round(ctx context.Context, awaitOpen bool, pauses func() bool) error {
	if err := l.records.list(ctx, awaitOpen); err != nil {
		return err
	}
	return l.records.run(ctx, func(matched bool) (_ bool, err error) {
		var shown int
		if matched {
			l.arrived, shown, err = l.target.delivered(ctx, l.records.found())
		}
		enough := l.arrived && shown >= l.o.Records
		return enough || pauses(), err
	})
}

// homeOf returns the partition to which the connector would send a change. That only orders the search, so if the
// change cannot be routed, as with a schema that is not registered, all partitions are read alike.
func (f *finder) homeOf(ctx context.Context, topic string, c *replication.Change) (home partitionID) {
	c.Read = &replication.ReadPoint{Time: time.Now()}
	b := router.NewBatch(router.Limits{})
	if err := f.kafka.Topics.Ensure(ctx, []string{topic}, kafka.TopicSpec{}); err != nil {
		return home
	}
	if err := f.router.Route(c, b); err != nil || b.Records() == 0 || b.LastIsDeadLetter() {
		return home
	}
	b.Advance(checkpoint.Position{}, true)
	r := &b.Prefix()[0]
	r.Topic().KeyPartitions = f.cp.KeyCounts()[topic]
	id, _ := r.Partitions(b.Key(r))
	return partitionID{topic, id}
}

// gap returns an outcome if the lack of a record proves nothing, because some were not read. seen begins its reason.
func (l *look) gap(seen string) outcome {
	for _, s := range []*search{l.records, l.letters.search} {
		if len(s.failures) > 0 {
			topic := slices.Min(slices.Collect(maps.Keys(s.failures)))
			out := outcome{Unknown, fmt.Sprintf("%s, but topic %s cannot be read: %v", seen, topic, s.failures[topic]),
				"repeat this command"}
			if errors.Is(s.failures[topic], kerr.TopicAuthorizationFailed) {
				out.remedy = "allow it with: " + l.kafka.Topics.AllowRead(topic)
			}
			return out
		}
	}
	switch {
	case len(l.records.unread)+len(l.letters.unread) > 0:
		return outcome{Unknown, seen + ", but the search has ended at its limit of " + wording.Bytes(l.budget.limit),
			"repeat this command with a larger --max-read"}
	case l.records.tooOld, l.letters.tooOld:
		return outcome{Unknown, seen + ", but older records were not read", "repeat this command without --since"}
	}
	return outcome{}
}

// awaitConnector returns an outcome unless all that has committed so far is in Kafka.
func (f *finder) awaitConnector(ctx context.Context) (outcome, error) {
	if f.behind.result == "" {
		f.behind = f.waitingEvent(ctx)
	}
	if f.behind.result != "" {
		return f.behind, nil
	}
	backlog, err := f.probe.Await(ctx)
	if err != nil || backlog.Why == "" {
		return outcome{}, err
	}
	behind := outcome{Waiting, "it may still be in the WAL, because " + backlog.Why, seeStatus}
	if backlog.Stopped {
		behind.remedy = "if the connector runs elsewhere, its status names what it waits for; otherwise start it: " +
			problem.Run("walrelay run -c FILE")
	}
	f.behind = cmp.Or(f.waitingEvent(ctx), behind) // an event may have begun to wait meanwhile
	return f.behind, nil
}

// awaitTable is awaitConnector for a table, whose rows may also come from a read.
func (f *finder) awaitTable(ctx context.Context, table string, check *verify.RowCheck) (outcome, error) {
	if out := f.setAside(table); out.result != "" {
		return out, nil
	}
	if out, err := f.awaitConnector(ctx); err != nil || out.result != "" {
		return out, err
	}
	why, err := check.Reading(ctx)
	if err != nil || why == "" {
		return outcome{}, err
	}
	return outcome{Waiting, why, seeStatus}, nil
}

// waitingEvent returns an outcome if the connector says that it waits at an event.
func (f *finder) waitingEvent(ctx context.Context) outcome {
	if f.o.WaitingEvent == nil {
		return outcome{}
	}
	event := f.o.WaitingEvent(ctx)
	if event == nil {
		return outcome{}
	}
	out := outcome{Waiting, "it may wait behind another event: " + event.Text, event.Problems()[0].Remedy}
	if event.Is(f.answer.Table, f.o.Event) {
		out.reason = event.Text
	}
	return out
}
