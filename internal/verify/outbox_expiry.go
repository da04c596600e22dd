package verify

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
)

// maxZoneOffset is how far a timestamp without a time zone can be from UTC.
const maxZoneOffset = 14 * time.Hour

// eventExpiry tells the events that were never sent from those that retention may have removed. See DESIGN.md.
type eventExpiry struct {
	topics map[string]retained // nil if the pass does not use it
	now    time.Time
	began  checkpoint.CatalogPoll // Member.Began

	gap       stale.Window // zero if none is known
	allGaps   bool         // it covers every warning about missing events
	untouched bool         // only an insert has given a row an xmin in the gap

	created int           // the column with the row's time; -1 for none
	zone    time.Duration // how far that may be from UTC
}

// retained is what a topic still has.
type retained struct {
	start     fold.Offsets
	cut       bool
	compacted bool
	oldest    time.Time     // no removed record is newer
	keeps     time.Duration // its settings remove no younger record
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
func (x *eventExpiry) open(ctx context.Context, c *tablePass) (err error) {
	x.created = slices.IndexFunc(c.rel.Columns, func(k replication.Column) bool {
		return k.Name == c.events.table.Created
	})
	if x.created >= 0 && c.rel.Columns[x.created].TypeOID != pgtype.TimestamptzOID {
		x.zone = maxZoneOffset
	}
	if x.gap.Horizon <= x.began.Horizon { // rows from long before the gap can be above such a horizon
		return nil
	}
	if c.mvcc.Xmax > math.MaxUint32 { // after 2^32 transactions, an old xmin can look new
		return nil
	}
	x.untouched, err = c.events.table.OnlyInsertedSince(ctx, c.conn, x.gap.Horizon)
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
	r, err := c.retainedBy(ctx, topic)
	if err != nil || !r.cut || r.compacted {
		return need, err
	}
	inGap := !x.gap.From.IsZero() && !beforeGap
	switch {
	case x.cannotHaveExpired(r, x.createdAt(tuple), inGap):
		return rowRequired, nil
	case c.audit != nil && !optional && c.isNew(tuple): // the audit's floor shows it
		return rowRequired, nil
	case inGap:
		return rowOptional, nil
	}
	return rowExpirable, nil
}

// cannotHaveExpired reports whether the topic would still have a row's event. created is zero if it is unknown.
func (x *eventExpiry) cannotHaveExpired(r retained, created time.Time, inGap bool) bool {
	// The application's clock may be ahead of the connector's.
	safe := r.oldest.Add(max(clockMargin, x.now.Sub(r.oldest)/10))
	earliest, latest := created.Add(-x.zone), created.Add(x.zone)
	if earliest.After(safe) && earliest.Before(x.now.Add(clockMargin)) {
		return true
	}
	switch {
	case !inGap:
		return false
	case created.IsZero() && x.untouched:
		earliest = x.gap.From
	case created.IsZero(), latest.Before(x.gap.From), earliest.After(x.gap.To):
		return false
	}
	return earliest.After(safe) || x.now.Sub(earliest) < r.keeps/2
}

func (c *tablePass) retainedBy(ctx context.Context, topic string) (retained, error) {
	x := &c.events.expiry
	r, known := x.topics[topic]
	if known {
		return r, nil
	}
	starts, ends, err := c.Topics.List(ctx, topic)
	if err != nil {
		return r, err
	}
	r.start = starts[topic]
	for partition, start := range r.start {
		if start == 0 {
			continue
		}
		first, err := c.firstTime(ctx, topic, r.start, fold.Offsets{partition: ends[topic][partition]})
		if err != nil {
			return r, err
		}
		if r.cut = true; first.After(r.oldest) {
			r.oldest = first
		}
	}
	if r.cut {
		config, err := c.TopicConfig(ctx, topic)
		if err != nil {
			return r, err
		}
		r.compacted, r.keeps = strings.Contains(config["cleanup.policy"], "compact"), KeptFor(config)
	}
	began, err := completeFrom(ctx, c, topic)
	if began.After(r.oldest) { // the earlier events went to a former topic
		r.cut, r.oldest, r.keeps = true, began, 0
	}
	x.topics[topic] = r
	return r, err
}

// completeFrom returns the time before which the event of a row may have gone to a former topic: one that earlier
// settings chose, or one of this name that was deleted. It is zero if there is no such topic.
func completeFrom(ctx context.Context, c *tablePass, topic string) (began time.Time, _ error) {
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return began, err
	}
	state, err := gapstate.Of(cp)
	if err != nil || state.Topics[topic] == "" {
		return state.Rerouted, err
	}
	ids, err := c.TopicIDs(ctx, []string{topic})
	if err != nil || !state.Recreated(topic, ids[topic]) {
		return state.Rerouted, err
	}
	starts, ends, err := c.Topics.List(ctx, topic)
	began = time.Now()
	for partition, end := range ends[topic] {
		first, err := c.firstTime(ctx, topic, starts[topic], fold.Offsets{partition: end})
		if err != nil {
			return began, err
		}
		if first.Before(began) {
			began = first
		}
	}
	if state.Rerouted.After(began) {
		began = state.Rerouted
	}
	return began, err
}

var errFirstRecord = errors.New("the first record was read")

// firstTime returns the time of a partition's first record, or the present if it has none.
func (c *tablePass) firstTime(ctx context.Context, topic string, start, end fold.Offsets) (time.Time, error) {
	first := time.Now()
	err := c.Topics.Read(ctx, topic, start, end, func(r *kgo.Record) error {
		first = r.Timestamp
		return errFirstRecord
	})
	if errors.Is(err, errFirstRecord) {
		err = nil
	}
	return first, err
}

// KeptFor returns for how long a topic keeps every record. It is 0 if that is unknown, as for a shortened topic
// without any retention, which has had other settings.
func KeptFor(config map[string]string) time.Duration {
	millis, err := strconv.ParseInt(config["retention.ms"], 10, 64)
	if err != nil || config["retention.bytes"] != "-1" {
		return 0
	}
	return time.Duration(min(max(millis, 0), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// hasJudged reports whether every row that is missing was never sent.
func (x *eventExpiry) hasJudged() bool {
	for _, r := range x.topics {
		if r.compacted {
			return false
		}
	}
	return x.topics != nil
}

// explainExpirable records that an outbox without differences was compared only in part.
func (t *TableReport) explainExpirable() {
	if t.expirable > 0 && t.Differences() == 0 {
		t.Incomplete = "retention may have removed the events of some rows, or a former topic may have them"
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
