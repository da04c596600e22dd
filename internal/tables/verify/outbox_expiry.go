package verify

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// eventExpiry tells the events that were never sent from those that retention may have removed. See DESIGN.md.
type eventExpiry struct {
	topics  map[string]retained // nil if the pass does not use it
	now     time.Time
	began   checkpoint.CatalogPoll // Member.Began
	renamed time.Time              // see topicPast

	gap       stale.Window // zero if none is known
	allGaps   bool         // it covers every warning about missing events
	untouched bool         // nothing shows that more than an insert has given a row an xmin in the gap; it is no proof

	created int                 // the column with the row's time; -1 for none
	zone    time.Duration       // how far that may be from UTC
	filled  *absent.FilledTimes // of the pass
}

// retained is what a topic still has.
type retained struct {
	absent.Retention
	wasCompacted bool // it is, or the connector has seen it so
	start        fold.Offsets
	// firstEvents has when the oldest events of its shortened partitions were written, by id.
	firstEvents map[string]time.Time
}

// prepareExpiry has the read test each row's xmin against the gap. The unasked audit goes by its floor instead.
func (c *tablePass) prepareExpiry() {
	repairs := c.audit != nil && c.audit.task.Repair
	if !repairs && !c.forOperator() {
		return
	}
	x := &c.events.expiry
	x.topics, x.now, x.began = map[string]retained{}, time.Now(), c.member.Began
	if x.gap, x.allGaps = stale.WindowOf(c.member); x.gap.Horizon != 0 {
		c.firstRows = outbox.SinceSQL("xmin", x.gap.Horizon)
	}
}

// open finds what shows the age of a row.
func (x *eventExpiry) open(ctx context.Context, c *tablePass, state gapstate.State) error {
	x.created = slices.IndexFunc(c.rel.Columns, func(k replication.Column) bool {
		return k.Name == c.events.table.Created
	})
	if x.created >= 0 && c.rel.Columns[x.created].TypeOID != pgtype.TimestamptzOID {
		x.zone = absent.MaxZoneOffset
	}
	if entry := c.Router.OutboxEntry(c.rel); entry != nil {
		_, x.renamed = state.FormerNames(entry)
	}
	x.filled = &c.filled
	if !x.gap.From.IsZero() {
		x.filled.GapBegins = x.gap.From.Add(x.zone)
	}
	if err := x.filled.Read(ctx, c.conn, &c.events.table, state, x.gap.Horizon); err != nil {
		return err
	}
	// The gap of a connector that lagged has the horizon of the outbox's first start, and rows from long before the gap
	// are above that. A recovery forgets that horizon, so nothing tells such a gap from another afterwards.
	if x.began.Horizon == 0 || x.gap.Horizon <= x.began.Horizon {
		return nil
	}
	youth, err := absent.Xmins{Horizon: x.gap.Horizon, Next: c.mvcc.Xmax, State: state}.Judge(ctx, c.conn, &c.events.table)
	x.untouched = youth != absent.NoEvidence
	return err
}

func (c *tablePass) gapState(ctx context.Context) (gapstate.State, error) {
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return gapstate.State{}, err
	}
	if c.since.state == nil {
		state, err := gapstate.Of(cp)
		if err != nil {
			return state, err
		}
		c.since.state = &state
	}
	return *c.since.state, nil
}

// observe must see each row. If it finds that times are filled, that counts for the earlier rows in the next pass. Each
// row that lacks its event is judged again there.
func (x *eventExpiry) observe(ctx context.Context, c *tablePass, event router.Event, tuple replication.Tuple) error {
	if x.topics == nil || x.created < 0 {
		return nil
	}
	if tuple[x.created].Kind == replication.ValueNull {
		x.filled.ObserveNull()
	}
	r, err := c.retainedBy(ctx, event.Topic)
	if written, isFirst := r.firstEvents[string(event.ID)]; isFirst {
		created, _ := outbox.ParseTime(string(tuple[x.created].Text))
		x.filled.Observe(created, x.zone, written, x.now)
	}
	return err
}

// need returns the first byte of a row's value. beforeGap means that its xmin precedes a known gap.
func (c *tablePass) need(ctx context.Context, topic string, tuple replication.Tuple, beforeGap bool) (byte, error) {
	origin := c.origin(tuple, beforeGap)
	if origin == rowHistory {
		return origin, nil
	}
	x, older := &c.events.expiry, origin == rowOptional
	optional, err := c.mayLackEvent(topic, tuple, older)
	need := rowRequired
	if optional {
		need = rowOptional
	}
	if err != nil || x.topics == nil || older {
		return need, err
	}
	inGap := !x.gap.From.IsZero() && !beforeGap
	created := x.createdAt(tuple)
	for _, former := range c.events.moved.former {
		r, err := c.retainedBy(ctx, former)
		if err != nil {
			return need, err
		}
		if !r.Uncut && !x.cannotHaveExpired(r.Retention, created, inGap) {
			topic = former // the event may have expired there
			break
		}
	}
	r, err := c.retainedBy(ctx, topic)
	if err != nil || r.Uncut {
		return need, err
	}
	switch {
	case x.cannotHaveExpired(r.Retention, created, inGap):
		return rowRequired, nil
	case c.audit != nil && !optional && c.isNew(tuple): // the audit's floor shows it
		return rowRequired, nil
	case inGap:
		return rowOptional, nil
	}
	return rowExpirable, nil
}

// cannotHaveExpired reports whether the topic would still have a row's event. created is zero if it is unknown.
func (x *eventExpiry) cannotHaveExpired(t absent.Retention, created time.Time, inGap bool) bool {
	earliest, latest := created.Add(-x.zone), created.Add(x.zone)
	if earliest.After(t.SafeFrom(x.now)) && earliest.Before(x.now.Add(clockMargin)) {
		return true
	}
	if !inGap || created.IsZero() || latest.Before(x.gap.From) || earliest.After(x.gap.To) {
		return false
	}
	return t.HasAllSince(earliest, x.now)
}

// replayCommand returns the command for the rows of a gap that a repair cannot judge. It chooses them by their xmin if
// nothing shows that this would send a delivered event, and otherwise leaves the condition to the operator.
func (c *tablePass) replayCommand(ctx context.Context) (string, error) {
	x, table := &c.events.expiry, c.table.String()
	if !x.untouched {
		return advise.ReplayChosenRows(table), nil
	}
	for topic := range c.eventTopics {
		if r, err := c.retainedBy(ctx, topic); err != nil || !r.HasAllSince(x.gap.From, x.now) {
			return advise.ReplayChosenRows(table), err
		}
	}
	return advise.ReplayOutbox(table, outbox.SinceSQL("xmin", x.gap.Horizon), true), nil
}

// renamedTopic is a topic, and eventExpiry.renamed of an outbox.
type renamedTopic struct {
	topic   string
	renamed time.Time
}

func (c *tablePass) retainedBy(ctx context.Context, topic string) (retained, error) {
	x := &c.events.expiry
	r, known := x.topics[topic]
	if known {
		return r, nil
	}
	if r, known = c.since.topics[renamedTopic{topic, x.renamed}]; known && c.known != nil {
		x.topics[topic] = r
		return r, nil
	}
	past, err := c.pastOf(ctx, topic)
	if err != nil {
		return r, err
	}
	facts, firstEvents, err := c.readFirsts(ctx, topic, past.recreated)
	if err == nil && len(facts.Start) > 0 {
		facts.Config, err = c.TopicConfig(ctx, topic)
	}
	if err != nil {
		return r, err
	}
	now := time.Now()
	r = retained{Retention: facts.Describe(now), start: facts.Start, firstEvents: firstEvents}
	if r.Compacted {
		past.compacted = now
	}
	r.Retention, r.wasCompacted = r.Since(past.end(), now), !past.compacted.IsZero()
	x.topics[topic], c.since.topics[renamedTopic{topic, x.renamed}] = r, r
	return r, nil
}

// topicPast is what the checkpoint knows about the events that a topic lacks. Each time is zero for none.
type topicPast struct {
	rerouted, renamed time.Time // until then, the file or the table's name has chosen other topics
	compacted         time.Time // until then
	recreated         bool      // an earlier topic of this name was deleted
}

func (p topicPast) end() time.Time {
	return slices.MaxFunc([]time.Time{p.rerouted, p.renamed, p.compacted}, time.Time.Compare)
}

func (c *tablePass) pastOf(ctx context.Context, topic string) (topicPast, error) {
	state, err := c.gapState(ctx)
	p := topicPast{
		rerouted: state.Rerouted, renamed: c.events.expiry.renamed, compacted: state.CompactedUntil(topic, time.Now()),
	}
	if err != nil || state.Topics[topic] == "" {
		return p, err
	}
	ids, err := c.TopicIDs(ctx, []string{topic})
	p.recreated = state.Recreated(topic, ids[topic])
	return p, err
}

// completeFrom returns the time before which a topic may lack a delivered event because of its past, or zero.
func completeFrom(ctx context.Context, c *tablePass, topic string) (time.Time, error) {
	past, err := c.pastOf(ctx, topic)
	if err != nil || !past.recreated {
		return past.end(), err
	}
	facts, _, err := c.readFirsts(ctx, topic, true)
	if began := facts.Describe(time.Now()).First; began.After(past.end()) {
		return began, err
	}
	return past.end(), err
}

var errFirstRecord = errors.New("the first record was read")

// readFirsts reads the first record of each partition that may have lost earlier ones. The facts lack their Config.
// events is as retained.firstEvents.
func (c *tablePass) readFirsts(
	ctx context.Context, topic string, recreated bool,
) (facts absent.TopicFacts, events map[string]time.Time, _ error) {
	starts, ends, err := c.Topics.List(ctx, topic)
	if err != nil {
		return facts, nil, err
	}
	facts = absent.TopicFacts{Start: starts[topic], Firsts: map[int32]time.Time{}, Recreated: recreated}
	events = map[string]time.Time{}
	for partition, start := range facts.Start {
		if start == 0 && !recreated {
			continue
		}
		err := c.Topics.Read(ctx, topic, facts.Start, fold.Offsets{partition: ends[topic][partition]}, func(r *kgo.Record) error {
			facts.Firsts[partition], events[undelivered.EventID(r)] = r.Timestamp, r.Timestamp
			return errFirstRecord
		})
		if err != nil && !errors.Is(err, errFirstRecord) {
			return facts, nil, err
		}
	}
	return facts, events, nil
}

// explainExpirable records that an outbox without differences was compared only in part.
func (t *TableReport) explainExpirable() {
	if t.expirable > 0 && t.Differences() == 0 {
		t.Incomplete = "retention or compaction may have removed the events of some rows, or a former topic may have them"
		t.Remedy = "delete rows before their events expire, with after: delete or walrelay outbox clean"
	}
}

// checkRetained returns errShortened if a topic has lost records since the rows were judged.
func (c *tablePass) checkRetained(ctx context.Context, topic string) error {
	r, judged := c.events.expiry.topics[topic]
	if !judged || c.digests {
		return nil
	}
	starts, _, err := c.Topics.List(ctx, topic)
	if err == nil && !maps.Equal(starts[topic], r.start) {
		return errShortened
	}
	return err
}

// uncheckedEvents returns how many events keep an audit from calling an outbox equal, or its gaps repaired, apart from
// the rows that are optional.
func (c *tablePass) uncheckedEvents(ctx context.Context, total *TableReport) (int64, error) {
	if x := &c.events.expiry; c.audit.differs() && x.allGaps && x.gap.Horizon != 0 {
		return total.deadLetters, nil // the expirable rows precede the gaps
	}
	letters, err := c.letters(ctx)
	return total.expirable + max(total.deadLetters, letters.Ledger[c.table.String()].Count), err
}
