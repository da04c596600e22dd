package unsent

import (
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// recordIndex has the records of one part of a Spill.
type recordIndex struct {
	records []indexed
	// These have the numbers of records, counted from 1. Every tenant may use the same ids, so the usual row, whose
	// event is delivered, is not looked up by its id.
	last   map[uint64]int32 // by id
	newest map[content]int32
}

// content has the hashes of an event, and the number of its topic's log.
type content struct {
	id, key, value uint64
	topic          int
}

type indexed struct {
	content
	micros        int64
	previous      int32 // the number of the record before it with the same id, or 0
	own, streamed bool
}

// load replaces the records.
func (x *recordIndex) load(from *fold.Spill, part int) error {
	if x.last == nil {
		x.last, x.newest = map[uint64]int32{}, map[content]int32{}
	}
	x.records = x.records[:0]
	clear(x.last)
	clear(x.newest)
	return eachEntry(from.Parts[part:part+1], func(e entry) error {
		c := content{e.id, e.key, e.value, e.topic}
		x.records = append(x.records, indexed{c, e.micros, x.last[e.id], e.own, e.streamed})
		x.last[e.id] = int32(len(x.records))
		if n := x.newest[c]; n == 0 || e.micros >= x.records[n-1].micros {
			x.newest[c] = int32(len(x.records))
		}
		return nil
	})
}

// matched is what a topic has under the id of a row's event.
type matched struct {
	match    match
	written  time.Time // of the last record that is equal
	streamed bool      // that record is from this connector's stream
}

// find looks for a row's event in its topic, and in the other topics of its outbox. Another outbox of the connector may
// use the same ids, unless the row's is alone.
func (x *recordIndex) find(e entry, topic int, topics map[int]bool, alone bool) matched {
	if n := x.newest[content{e.id, e.key, e.value, topic}]; n > 0 {
		record := &x.records[n-1]
		return matched{equal, time.UnixMicro(record.micros), record.streamed}
	}
	for n := x.last[e.id]; n > 0; n = x.records[n-1].previous {
		record := &x.records[n-1]
		sameKey, sameValue := record.key == e.key, record.value == e.value
		sameContent, isOwnID := sameKey && sameValue, record.own && alone && e.flags&hasUUID != 0
		switch {
		case record.topic != topic: // an UPDATE may have changed the column that chooses the topic
			if isItsEvent := sameContent || isOwnID; isItsEvent && topics[record.topic] {
				return matched{match: similar}
			}
		case !record.own: // a shard's
		case alone, sameKey, sameValue:
			return matched{match: similar}
		}
	}
	return matched{}
}
