package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// obstacle is why a topic may have records that a census has not counted.
type obstacle string

const (
	notAllowed  obstacle = "an ACL is missing"
	notLed      obstacle = "a partition has no leader"
	brokersTime obstacle = "LogAppendTime hides which transaction a record belongs to"
	cleaned     obstacle = "compaction or retention may have removed aborted records"
	unanswered  obstacle = "a request has failed"
	leftOpen    obstacle = "the transaction is still open, for lack of a leader or an ACL"
	tooSlow     obstacle = "reading took too long"
)

// census is what has become of an attempt's records.
type census struct {
	attempt
	contents
	visible int
	aborted []*kgo.Record // in each partition's order
	// overtaken means that a later transaction has committed, so Kafka has lost checkpoints. See Producer.FindLost.
	overtaken bool
	obstacles map[string]obstacle // by topic
	failure   error               // of the first request that is unanswered
}

// isSplit reports whether one partition has committed the attempt, and another has not.
func (c *census) isSplit() bool {
	if c.committed {
		return len(c.aborted) > 0 && !c.overtaken
	}
	return c.visible > 0 && !c.overtaken
}

func (c *census) found() int { return c.visible + len(c.aborted) }

// fail records that a request about a topic has failed.
func (c *census) fail(topic string, err error) {
	switch {
	case TopicDenied(err):
		c.obstacles[topic] = notAllowed
	case errors.Is(err, context.DeadlineExceeded):
		c.obstacles[topic] = tooSlow
	default:
		c.obstacles[topic], c.failure = unanswered, cmp.Or(c.failure, err)
	}
}

// mayImprove reports whether a later census may find more records, without anybody's help.
func (c *census) mayImprove() bool {
	mayPass := len(c.topicsWith(notLed))+len(c.topicsWith(tooSlow)) > 0 || transient(c.failure)
	return c.found() < c.records && mayPass
}

// topicsWith returns the topics that have an obstacle, in order.
func (c *census) topicsWith(o obstacle) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.obstacles)), func(topic string) bool { return c.obstacles[topic] != o })
}

func (c *census) describeObstacles() string {
	var texts []string
	for _, o := range slices.Compact(slices.Sorted(maps.Values(c.obstacles))) {
		texts = append(texts, fmt.Sprintf("%s (%s)", o, listTopics(c.topicsWith(o))))
	}
	if c.failure != nil {
		texts = append(texts, c.failure.Error())
	}
	return strings.Join(texts, "; ")
}

// takeCensus reads the partitions that may have records of a. It gives up after limit, unless it has found a split.
func (l *leftovers) takeCensus(ctx context.Context, a attempt, limit time.Duration) (*census, error) {
	decoded, err := a.decode(l.start.listed)
	if err != nil {
		return nil, err
	}
	c := &census{attempt: a, contents: decoded, obstacles: map[string]obstacle{}}
	partitions, err := l.ledPartitions(ctx, c)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	spans := l.writtenSince(limited, c, partitions)
	shortestFirst := func(a, b topicPartition) int { // other producers may have written much more
		return cmp.Compare(spans[a].end-spans[a].start, spans[b].end-spans[b].start)
	}
	for _, tp := range slices.SortedFunc(maps.Keys(spans), shortestFirst) {
		reading := ctx
		if !c.isSplit() {
			if c.found() == c.records {
				break
			}
			reading = limited
		}
		if err := l.countPartition(reading, c, tp, spans[tp]); err != nil {
			c.fail(tp.topic, err)
		}
	}
	return c, ctx.Err()
}

// ledPartitions returns those partitions of the attempt's topics that have a leader.
func (l *leftovers) ledPartitions(ctx context.Context, c *census) (partitions []topicPartition, err error) {
	failed, err := l.leaders.refresh(ctx, keys(c.topics))
	if err != nil {
		return nil, err
	}
	for topic := range c.topics {
		if err := failed[topic]; err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			c.fail(topic, err)
		}
		for tp := (topicPartition{topic, 0}); l.leaders.has(tp); tp.partition++ {
			if l.leaders.isLed(tp) {
				partitions = append(partitions, tp)
			} else {
				c.obstacles[topic] = notLed
			}
		}
	}
	return partitions, nil
}

// writtenSince returns the offsets from the attempt's timestamp on, of each partition that has any.
func (l *leftovers) writtenSince(ctx context.Context, c *census, partitions []topicPartition) map[topicPartition]span {
	list := func(partitions []topicPartition, timestamp int64) map[topicPartition]int64 {
		offsets, err := listOffsets(ctx, l.cl, partitions, timestamp, readUncommitted)
		for _, tp := range partitions {
			if _, listed := offsets[tp]; !listed {
				c.fail(tp.topic, err)
			}
		}
		return offsets
	}
	starts := list(partitions, c.millis)
	maps.DeleteFunc(starts, func(_ topicPartition, start int64) bool { return start < 0 })
	spans := map[topicPartition]span{}
	for tp, end := range list(keys(starts), latest) {
		spans[tp] = span{starts[tp], end}
	}
	return spans
}

// countPartition adds one partition to c. After an error it has added nothing.
func (l *leftovers) countPartition(ctx context.Context, c *census, tp topicPartition, sp span) error {
	t, err := l.tallyPartition(ctx, c, tp, sp)
	if err == nil && t.brokersTime { // that clock may be behind
		var starts map[topicPartition]int64
		starts, err = listOffsets(ctx, l.cl, []topicPartition{tp}, c.millis-clockSkew.Milliseconds(), readUncommitted)
		if err == nil && starts[tp] >= 0 && starts[tp] < sp.start {
			t, err = l.tallyPartition(ctx, c, tp, span{starts[tp], sp.end})
		}
	}
	if err != nil {
		return err
	}
	if _, postponed := l.postponed.topics[tp.topic]; postponed && t.open != nil {
		t.open, t.obstacle = nil, leftOpen
	}
	// Otherwise only a partition that no committed checkpoint lists can still be open. Its first write aborts that.
	c.aborted = append(append(c.aborted, t.aborted...), t.open...)
	c.visible, c.overtaken = c.visible+t.visible, c.overtaken || t.overtaken
	if t.obstacle != "" && c.obstacles[tp.topic] == "" {
		c.obstacles[tp.topic] = t.obstacle
	}
	return nil
}

// tallyPartition reads until only other producers' records follow.
func (l *leftovers) tallyPartition(ctx context.Context, c *census, tp topicPartition, sp span) (*tally, error) {
	t := &tally{attempt: c.attempt}
	reader := NewPartitionReader(l.cl, tp.topic, tp.partition, fetchBytes)
	reader.isolation, reader.control = readUncommitted, true
	err := reader.Read(ctx, sp.start, sp.end, func(records []*kgo.Record) error {
		for _, r := range records {
			t.add(r)
		}
		counted := t.decided() || c.found() == c.records
		if counted && t.open == nil && !t.later && t.foreign > lostRecords {
			return errEnough
		}
		return nil
	})
	decidedInTime := ctx.Err() != nil && t.decided()
	if errors.Is(err, errEnough) || decidedInTime {
		return t, nil
	}
	return t, err
}
