package resend

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/verify"
)

// topic is what a topic shows about the events that it lacks. The positions of its records show nothing by themselves:
// a shard, or the server before a move, has higher ones. So only the events of the WAL that it has are used.
type topic struct {
	name       string
	start, end fold.Offsets  // nil if it does not exist
	retention  time.Duration // 0 if there is no limit

	oldest map[int32]record               // each partition's first record
	firsts map[slot]checkpoint.ChangeID   // the first event that each partition has
	latest map[uint64]checkpoint.ChangeID // the last event of each key, by hash; nil unless it is compacted
	judged map[int32]bool                 // the partitions of the events that have been judged
}

// slot is the partition of a key while the topic has count partitions. A count of 0 stands for today's placement.
type slot struct{ count, partition int32 }

// record has the time and the header position of a record.
type record struct {
	written  time.Time
	position string
}

func newTopic(name string) *topic {
	return &topic{
		name: name, oldest: map[int32]record{}, firsts: map[slot]checkpoint.ChangeID{}, judged: map[int32]bool{},
	}
}

// describe reads the offsets and the settings.
func (t *topic) describe(ctx context.Context, client *kafka.Client, reader *fold.Reader) error {
	starts, ends, err := reader.List(ctx, t.name)
	if t.start, t.end = starts[t.name], ends[t.name]; err != nil || t.isUnused() {
		return err
	}
	config, err := verify.ConfigOf(client)(ctx, t.name)
	if err != nil {
		return err
	}
	if kafka.Compacts(config) {
		t.latest = map[uint64]checkpoint.ChangeID{}
	}
	if millis, err := strconv.ParseInt(config["retention.ms"], 10, 32); err == nil && millis > 0 { // others exceed any WAL
		t.retention = time.Duration(millis) * time.Millisecond
	}
	return nil
}

// Unused returns those of the topics that are missing, or have never had a record.
func Unused(ctx context.Context, client *kafka.Client, topics []string) ([]string, error) {
	if len(topics) == 0 { // that would list all topics
		return nil, nil
	}
	_, ends, err := fold.NewReader(client, memory).List(ctx, topics...)
	if err != nil {
		return nil, fmt.Errorf("check whether the topics have records: %w", err)
	}
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return fold.Span(nil, ends[name]) > 0 }), nil
}

// isUnused reports whether the topic is missing, or has never had a record.
func (t *topic) isUnused() bool { return fold.Span(nil, t.end) == 0 }

// addRecord must see each record, in the order of its partition.
func (t *topic) addRecord(r *kgo.Record) {
	if _, known := t.oldest[r.Partition]; !known {
		t.oldest[r.Partition] = record{r.Timestamp, string(fold.Header(r, "position"))}
	}
}

// addFound must see each event that the topic has, in commit order.
func (t *topic) addFound(e entry) {
	for _, at := range slotsOf(e, 1, int32(len(t.end))) {
		if _, known := t.firsts[at]; !known {
			t.firsts[at] = e.ID
		}
	}
	if t.latest != nil {
		t.latest[e.Key] = e.ID
	}
}

// slotsOf returns today's slot of an event, and those for a range of counts.
func slotsOf(e entry, fewest, most int32) []slot {
	slots := []slot{{0, e.Partition}}
	for count := fewest; count <= most; count++ {
		slots = append(slots, slot{count, e.Hash % count})
	}
	return slots
}

// possibleSlots returns where an event may have been written. Kafka does not show when partitions were added, but a
// partition with an earlier record existed already.
func (t *topic) possibleSlots(e entry) []slot {
	fewest := int32(1)
	for partition, oldest := range t.oldest {
		if oldest.precedes(e) {
			fewest = max(fewest, partition+1)
		}
	}
	return slotsOf(e, fewest, int32(len(t.end)))
}

// precedes reports whether a record was written before an event's commit, or belongs to an earlier one.
func (r record) precedes(e entry) bool {
	sortsEarlier := r.position != "" && r.position < e.ID.String() // it may have been delivered late
	return sortsEarlier || r.written.Before(time.UnixMicro(e.Committed))
}

// hasLater reports whether an event precedes the first one that its partition has.
func (t *topic) hasLater(e entry) bool { return e.ID.Before(t.firsts[slot{0, e.Partition}]) }

// beginsAfter is hasLater for a partition that has no earlier record either. With one, the event would be a hole.
func (t *topic) beginsAfter(e entry, at slot) bool {
	oldest, hasRecords := t.oldest[at.partition]
	first := t.firsts[at]
	if !hasRecords || oldest.position == first.String() { // whatever the clocks say
		return e.ID.Before(first)
	}
	return e.ID.Before(first) && !oldest.precedes(e)
}

// hasRemoved reports whether retention or compaction explains why the topic lacks an event. Retention removes the
// beginning of a partition, and a mirror that lags lacks its end.
func (t *topic) hasRemoved(e entry, now time.Time) bool {
	if e.ID.Before(t.latest[e.Key]) {
		return true
	}
	committed := time.UnixMicro(e.Committed)
	isOld := t.retention > 0 && e.Committed != 0 && now.Sub(committed) > t.retention
	return slices.ContainsFunc(t.possibleSlots(e), func(at slot) bool {
		isCut := t.start[at.partition] > 0
		if _, found := t.firsts[at]; found {
			mayHaveExpired := isCut || isOld // a mirror begins at 0 with what its source still had
			return mayHaveExpired && t.beginsAfter(e, at)
		}
		oldest, hasRecords := t.oldest[at.partition]
		hasEarlier := hasRecords && oldest.written.Before(committed)
		return isCut && isOld && !hasEarlier
	})
}

// mayBeEmptied reports whether a partition that may have had an event has lost all its records.
func (t *topic) mayBeEmptied(e entry) bool {
	return slices.ContainsFunc(t.possibleSlots(e), func(at slot) bool {
		_, hasRecords := t.oldest[at.partition]
		return !hasRecords && t.start[at.partition] > 0
	})
}
