package oracle

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
)

// TopicChanges is what added partitions, deleted topics and mirrors have left behind. See README.md.
type TopicChanges struct {
	// Origins has the records that were written to an earlier form of their topic, by their place.
	Origins map[string]Origin
	// KeyPartitions has the earlier count of each grown topic whose new partitions must get no keys.
	KeyPartitions map[string]int32
	// Gone has the delivered events that Kafka has lost, and that the WAL no longer had.
	Gone map[int64]Loss
	// Late has the last stamp before each topic was deleted under a running connector. Events up to that stamp may
	// follow newer ones, if they have the header replay.
	Late map[string]int64
}

// Loss is how Kafka has lost an event.
type Loss int

// The losses.
const (
	// WithTopic means that the event is history, which nothing may send again.
	WithTopic Loss = iota + 1
	// InMirror means that a topic has a hole. A repair may fill it, as it sends any other missing event.
	InMirror
)

// fillsHole reports whether a repair has sent an event that a mirror had not copied.
func (j *judge) fillsHole(it *item) bool {
	return j.Gone[it.row.Ver] == InMirror && it.position.Snapshot && it.Headers["repair"] != ""
}

// Origin describes the topic that a record was written to.
type Origin struct {
	Partitions int32 // 0 unless more partitions have come into use since
	Copied     bool  // by a mirror, which has given it another offset
}

// partitionsAt returns among how many partitions the keys had to be divided when a record was written.
func (j *judge) partitionsAt(it *item) int32 {
	return cmp.Or(j.Origins[it.Where()].Partitions, j.KeyPartitions[it.Topic], j.Log.Partitions[it.Topic])
}

// asConsumed orders the records like a consumer that finishes a topic's earlier records before those that follow the
// dismissal of partitions-added.
func (j *judge) asConsumed(items []item) []item {
	if len(j.Origins) == 0 {
		return items
	}
	items = slices.Clone(items)
	slices.SortStableFunc(items, func(a, b item) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(j.partitionsAt(&a), j.partitionsAt(&b)))
	})
	return items
}

func (j *judge) isLate(it *item) bool {
	return it.op == 'e' && !it.position.Snapshot && it.Headers["replay"] != "" && it.row.Ver <= j.Late[it.Topic]
}

// splitLate separates the late events from all other records. Each part must be in order.
func (j *judge) splitLate(items []item) (timely, late []item) {
	for _, it := range items {
		if j.isLate(&it) {
			late = append(late, it)
		} else {
			timely = append(timely, it)
		}
	}
	return timely, late
}

// Delivery is the record of an event.
type Delivery struct {
	Topic string
	cdctest.Position
}

// Deliveries returns the events and messages that have a record, by their stamps.
func Deliveries(e *Evidence) map[int64]Delivery {
	found := map[int64]Delivery{}
	for _, it := range newJudge(e).decode() {
		if it.op == 'e' && it.Topic != e.DeadLetterTopic {
			found[it.row.Ver] = Delivery{it.Topic, it.position}
		}
	}
	return found
}
