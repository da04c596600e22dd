package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/sweep"
)

// paceEvery is after how many records or keys the budget is checked.
const paceEvery = 256

// pacedTopics reads topics within a budget, one partition at a time. A repair has no budget, and reads several.
type pacedTopics struct {
	sweep.Topics
	config func(ctx context.Context, topic string) (map[string]string, error)
	client *kgo.Client
	meter  *audit.Meter
	since  time.Time     // if not zero, older records are left out
	end    fold.Offsets  // of the last read
	search *audit.Search // of the current pass, or nil
	// limit is audit.Task.Limit while a pass reads events. records is how many the pass has read.
	limit, records int64
}

// Read implements sweep.Topics. It returns errRetry if retention has overtaken it.
func (t *pacedTopics) Read(
	ctx context.Context, topic string, start, end fold.Offsets, handle func(*kgo.Record) error,
) error {
	recent, err := t.offsetsSince(ctx, topic, t.since)
	if err != nil {
		return err
	}
	t.end = end
	from := fold.Offsets{}
	for partition := range end {
		from[partition] = max(start[partition], recent[partition])
	}
	if t.client != nil && t.meter == nil {
		return t.readPartitions(ctx, topic, from, end, handle)
	}
	for _, p := range slices.Sorted(maps.Keys(end)) {
		if err := t.readPartitions(ctx, topic, fold.Offsets{p: from[p]}, fold.Offsets{p: end[p]}, handle); err != nil {
			return err
		}
	}
	return nil
}

// readPartitions reads some partitions together. It modifies from.
func (t *pacedTopics) readPartitions(
	ctx context.Context, topic string, from, to fold.Offsets, handle func(*kgo.Record) error,
) error {
	for next := (fold.Offsets{}); ; { // of the partitions that have had a record
		err := t.Topics.Read(ctx, topic, from, to, func(r *kgo.Record) error {
			next[r.Partition] = r.Offset + 1
			if err := t.count(ctx); err != nil {
				return err
			}
			return handle(r)
		})
		if !errors.Is(err, kerr.OffsetOutOfRange) {
			return err
		}
		// A start has moved while other partitions were read. That is harmless unless it leaves a hole.
		starts, _, err := t.List(ctx, topic)
		if err != nil {
			return err
		}
		if !skipExpired(from, to, next, starts[topic]) {
			return errRetry
		}
	}
}

// skipExpired sets from to where a read continues, and reports whether it may. next is how far it has come.
func skipExpired(from, to, next, starts fold.Offsets) (moved bool) {
	maps.Copy(from, next)
	for partition := range to {
		if from[partition] >= to[partition] || starts[partition] <= from[partition] {
			continue
		}
		if _, begun := next[partition]; begun {
			return false
		}
		from[partition], moved = starts[partition], true
	}
	return moved
}

// count counts a record, and pauses as the limits require.
func (t *pacedTopics) count(ctx context.Context) error {
	t.records++
	if t.limit > 0 && t.records > t.limit {
		return errTooLarge
	}
	if t.records%paceEvery == 0 {
		if err := t.meter.Pace(ctx); err != nil {
			return err
		}
	}
	if t.search == nil {
		return nil
	}
	return t.search.Progress.Add(ctx, 1)
}

// offsetsSince returns the first offsets from a time on, or none for the zero time.
func (t *pacedTopics) offsetsSince(ctx context.Context, topic string, since time.Time) (fold.Offsets, error) {
	if since.IsZero() {
		return nil, nil
	}
	listed, err := kadm.NewClient(t.client).ListOffsetsAfterMilli(ctx, since.UnixMilli(), topic)
	if err = cmp.Or(err, listed.Error()); err != nil {
		return nil, fmt.Errorf("list the recent offsets of topic %s: %w", topic, err)
	}
	offsets := fold.Offsets{}
	listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
	return offsets, nil
}

// topicLoss is what Kafka may have removed from a topic on its own.
type topicLoss struct {
	compacted bool
	cut       bool // it no longer begins at offset 0, perhaps because of a former retention
	expired   bool // and it still has a retention
	recent    bool // that may include records from the given time on
}

// loss inspects a topic. One that does not exist has lost nothing.
func (t *pacedTopics) loss(ctx context.Context, topic string, since time.Time) (l topicLoss, err error) {
	starts, _, err := t.List(ctx, topic)
	if err != nil || len(starts[topic]) == 0 {
		return l, err
	}
	config, err := t.config(ctx, topic)
	if err != nil {
		return l, err
	}
	// A setting that the broker does not show counts as 0, the strictest limit.
	millis, _ := strconv.ParseInt(config["retention.ms"], 10, 64)
	size, _ := strconv.ParseInt(config["retention.bytes"], 10, 64)
	policy := config["cleanup.policy"]
	l.compacted = strings.Contains(policy, "compact")
	l.cut = slices.Max(slices.Collect(maps.Values(starts[topic]))) > 0
	if policy == "compact" || millis < 0 && size < 0 {
		return l, nil
	}
	l.expired = l.cut
	recent, err := t.offsetsSince(ctx, topic, since)
	short := size >= 0 || millis < 2*time.Since(since).Milliseconds()
	for partition, start := range starts[topic] {
		l.recent = l.recent || start > 0 && short && recent[partition] <= start
	}
	return l, err
}

// ConfigOf returns a function that reads the settings of a topic.
func ConfigOf(client *kgo.Client) func(context.Context, string) (map[string]string, error) {
	return func(ctx context.Context, topic string) (map[string]string, error) {
		described, err := kadm.NewClient(client).DescribeTopicConfigs(ctx, topic)
		config := map[string]string{}
		for _, d := range described {
			err = cmp.Or(err, d.Err)
			for _, c := range d.Configs {
				config[c.Key] = c.MaybeValue()
			}
		}
		if err != nil {
			return nil, fmt.Errorf("read the retention of topic %s: %w", topic, err)
		}
		return config, nil
	}
}

// countRecent must see each record of the table in the first pass.
func (p *auditPass) countRecent(r *kgo.Record) {
	if cost := p.task.Cost; cost != nil && r.Timestamp.After(cost.Since) {
		cost.Recent++
	}
}

// auditTopics spills the records of the table's topics.
func (c *tablePass) auditTopics(ctx context.Context) (err error) {
	c.paced.end, c.paced.search = nil, c.audit.search()
	if c.digests { // an event that is not among the recent ones is looked for everywhere
		c.paced.since = c.audit.outbox.since
	}
	if c.table.Outbox {
		c.paced.limit = c.audit.task.Limit
	}
	c.paced.records = 0
	err = c.readRecords(ctx)
	if cost := c.audit.task.Cost; cost != nil {
		cost.Records += c.paced.records
	}
	c.paced.since, c.paced.limit, c.audit.noSnapshot = time.Time{}, 0, c.noSnapshot
	if err != nil || c.table.Outbox || c.noTopic != nil {
		return err
	}
	// Afterwards, because retention may begin during the read.
	c.audit.found.read = c.paced.end
	if c.audit.search() != nil {
		return c.noteExpiry(ctx)
	}
	c.audit.loss, err = c.paced.loss(ctx, c.report.Topic, time.Time{})
	if c.first() {
		c.audit.result.Floor = c.nextFloor()
	}
	return err
}
