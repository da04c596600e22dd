package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// census is what has become of an attempt's records.
type census struct {
	attempt
	contents
	visible int
	aborted []*kgo.Record // in each partition's order
	// overtaken means that a later transaction has committed, so Kafka has lost checkpoints. See Producer.FindLost.
	overtaken bool
	unjudged  map[string]bool // the topics that may have more of its records
}

// isSplit reports whether one partition has committed the attempt, and another has not.
func (c *census) isSplit() bool {
	if c.committed {
		return len(c.aborted) > 0 && !c.overtaken
	}
	return c.visible > 0 && !c.overtaken
}

func (c *census) found() int { return c.visible + len(c.aborted) }

// takeCensus reads every partition that may have records of a.
func (l *leftovers) takeCensus(ctx context.Context, a attempt) (*census, error) {
	decoded, err := a.decode(l.start.listed)
	if err != nil {
		return nil, err
	}
	c := &census{attempt: a, contents: decoded, unjudged: map[string]bool{}}
	partitions, err := l.reachablePartitions(ctx, c)
	if err != nil {
		return nil, err
	}
	began := time.UnixMilli(a.millis)
	starts, err := listOffsets(ctx, l.cl, partitions, began.Add(-clockSkew).UnixMilli(), readUncommitted)
	if err != nil {
		return nil, err
	}
	ends, err := listOffsets(ctx, l.cl, partitions, latest, readUncommitted)
	if err != nil {
		return nil, err
	}
	until := began.Add(l.o.TransactionTimeout + abortInterval + clockSkew)
	for tp, start := range starts {
		if start < 0 {
			continue
		}
		reader := NewPartitionReader(l.cl, tp.topic, tp.partition, fetchBytes)
		reader.isolation, reader.control = readUncommitted, true
		switch err := c.count(ctx, reader, span{start, ends[tp]}, until); {
		case TopicDenied(err):
			c.unjudged[tp.topic] = true
		case err != nil:
			return nil, err
		}
	}
	return c, nil
}

// reachablePartitions returns the partitions of the attempt's topics, except those that are postponed or denied.
func (l *leftovers) reachablePartitions(ctx context.Context, c *census) (partitions []topicPartition, err error) {
	failed, err := l.leaders.refresh(ctx, keys(c.topics))
	if err != nil {
		return nil, err
	}
	for topic := range c.topics {
		if _, postponed := l.postponed.topics[topic]; postponed || failed[topic] != nil {
			c.unjudged[topic] = true
			continue
		}
		for tp := (topicPartition{topic, 0}); l.leaders.has(tp); tp.partition++ {
			partitions = append(partitions, tp)
		}
	}
	return partitions, nil
}

// count adds one partition. The producer's next marker decides its records. None of them was written after until.
func (c *census) count(ctx context.Context, reader *PartitionReader, sp span, until time.Time) error {
	var open []*kgo.Record
	var later bool
	err := reader.Read(ctx, sp.start, sp.end, func(records []*kgo.Record) error {
		for _, r := range records {
			switch {
			case r.ProducerID != c.producer, !r.Attrs.IsTransactional():
				if open == nil && !later && r.Timestamp.After(until) {
					return errEnough
				}
			case r.Attrs.IsControl() && isAbort(r.Key):
				c.aborted, open, later = append(c.aborted, open...), nil, false
			case r.Attrs.IsControl():
				c.visible, c.overtaken, open, later = c.visible+len(open), c.overtaken || later, nil, false
			default:
				switch order, known := c.compare(r); {
				case !known:
					c.unjudged[r.Topic] = true
				case order == 0:
					open = append(open, r)
				case order > 0:
					later = true
				}
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}
	// Only a partition that no committed checkpoint lists can still be open. Its first write aborts that.
	c.aborted = append(c.aborted, open...)
	return nil
}

// compare returns 0 if r, which has the same producer id, belongs to a, and a positive number if it is later.
func (a attempt) compare(r *kgo.Record) (order int64, known bool) {
	if epochs := r.ProducerEpoch - a.position().ProducerEpoch; epochs != 0 {
		return int64(epochs), true
	}
	if r.Attrs.TimestampType() > 0 { // message.timestamp.type=LogAppendTime
		return 0, a.ownEpoch
	}
	return r.Timestamp.UnixMilli() - a.millis, true
}
