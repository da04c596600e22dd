package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/router"
)

// This file keeps keys in their partitions when somebody adds partitions to a topic. See DESIGN.md, "Added partitions".

// SetKeyPartitions records, by topic, among how many partitions the keys are divided. Any goroutine may call it.
func (c *Topics) SetKeyPartitions(counts map[string]int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.keyPartitions, counts)
}

// KeyPartitions returns among how many partitions a topic's keys are divided. Without a recorded count, those are the
// ones that Ensure has found. It returns 0 for an unknown topic. Any goroutine may call it.
func (c *Topics) KeyPartitions(name string) int32 {
	added, _ := c.Added(name)
	c.mu.RLock()
	defer c.mu.RUnlock()
	return cmp.Or(c.keyPartitions[name], added.Partitions)
}

// placeKeys sets t.KeyPartitions for the next batch. Only the delivering goroutine may call it.
//
// Before a session's first record, a topic may have replaced the one that the count belongs to. It then gets its own
// count, if it has fewer partitions or has never had a record. The latter needs stores, which means that the other
// senders learn of that decision.
func (c *Topics) placeKeys(ctx context.Context, t *router.Topic, stores bool) error {
	n := c.KeyPartitions(t.Name)
	if t.KeyPartitions != 0 {
		t.KeyPartitions = n
		return nil
	}
	if n < t.Partitions && stores {
		inUse, err := c.HasHadRecords(ctx, t.Name, t.Partitions)
		if err != nil {
			return err
		}
		if !inUse {
			n = t.Partitions
		}
	}
	t.KeyPartitions = min(n, t.Partitions)
	c.SetKeyPartitions(map[string]int32{t.Name: t.KeyPartitions})
	return nil
}

// errHasRecord ends a read at its first record.
var errHasRecord = errors.New("the partition has a record")

// HasHadRecords reports whether a consumer can have got a record of a topic, or can still get one. Unlike IsEmpty, it
// ignores aborted records, which a kill during a new topic's first delivery leaves. They count if the topic may not be
// read. Any goroutine may call it.
func (c *Topics) HasHadRecords(ctx context.Context, name string, partitions int32) (bool, error) {
	var all []topicPartition
	for p := range partitions {
		all = append(all, topicPartition{name, p})
	}
	heads, headsErr := listOffsets(ctx, c.cl, all, earliest, readCommitted)
	ends, endsErr := listOffsets(ctx, c.cl, all, latest, readUncommitted)
	stable, stableErr := listOffsets(ctx, c.cl, all, latest, readCommitted)
	failed := errors.Join(headsErr, endsErr, stableErr)
	stopAtRecord := func(records []*kgo.Record) error {
		if len(records) > 0 {
			return errHasRecord
		}
		return nil
	}
	for _, tp := range all {
		until, isKnown := stable[tp]
		isOpen := isKnown && until < ends[tp]
		if heads[tp] > 0 || isOpen {
			return true, nil
		}
		err := NewPartitionReader(c.cl, name, tp.partition, fetchBytes).Read(ctx, 0, until, stopAtRecord)
		if errors.Is(err, errHasRecord) || TopicDenied(err) {
			return true, nil
		}
		failed = cmp.Or(failed, err)
	}
	if failed != nil {
		return false, fmt.Errorf("look for a record in topic %s, which has got more partitions: %w", name, failed)
	}
	return false, nil
}
