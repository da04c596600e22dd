package router

import (
	"cmp"
	"sync/atomic"

	"github.com/walrelay/walrelay/checkpoint"
)

// Topic describes a Kafka topic. The Topics that returned it updates it in place, so a pointer to it may be kept.
type Topic struct {
	Name            string
	Partitions      int32 // for the delivering goroutine only
	Compacted       bool  // cleanup.policy includes compact, so Kafka rejects null keys
	MaxMessageBytes int32 // largest record batch that Kafka accepts, after compression

	// KeyPartitions, if not 0, keeps the records that are placed by a hash in that many of the first partitions. It is for
	// the delivering goroutine only.
	KeyPartitions int32

	// count is a copy of Partitions for the routing goroutine.
	count atomic.Int32
}

// SetPartitions updates the partition count. It may be called while another goroutine routes.
func (t *Topic) SetPartitions(n int32) {
	t.Partitions = n
	t.count.Store(n)
}

// partitions returns the partition count for the routing goroutine. It can grow at any time, but never shrinks.
func (t *Topic) partitions() int32 {
	if n := t.count.Load(); n > 0 {
		return n
	}
	return t.Partitions // SetPartitions was never called
}

// keyPartitions returns the count that a hash is divided by.
func (t *Topic) keyPartitions() int32 {
	return min(cmp.Or(t.KeyPartitions, t.Partitions), t.Partitions)
}

// Ordered reports whether all records of the topic have one order, because it has one partition.
func (t *Topic) Ordered() bool { return t.partitions() == 1 }

// AbsentTopicError is the refusal for missing topics if topics.create is false. If an event selected the topic, the
// event becomes a dead letter instead.
type AbsentTopicError struct {
	*checkpoint.Refusal
	// Create is the command that creates the first missing topic. It is empty if the cause is not topics.create but a
	// limit, which the Refusal describes.
	Create string
}

// Unwrap returns the refusal.
func (e *AbsentTopicError) Unwrap() error { return e.Refusal }
