package sweep

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// Found is the keys that a comparison has found without a row.
type Found struct {
	// Records has the last record of each key in each partition. The topic was read up to Read.
	Records fold.Places
	Read    fold.Offsets
	// AllOwn means that no other record below Read can speak against a delete, so that none needs to be read.
	AllOwn  bool
	TopicID string // from before the comparison
	Reason  string
	// ByProducer means that only a record's producer id proves it to be the connector's. See gate.
	ByProducer bool
	// These are for tablestate.Authority.
	Asked, Approved bool
}

// Delete begins a repair of only some keys, in place of an earlier one. They are folded and pass the gate like any
// others.
func (s *Sweeper) Delete(t Table, f Found) {
	r := &repair{table: t, only: f.Records, allOwn: f.AllOwn, byProducer: f.ByProducer, asked: f.Asked}
	r.Reason, r.Offsets, r.Approved = f.Reason, byPartition(f.Read), f.Approved
	r.Topic = checkpoint.Topic{Name: t.Topic, ID: f.TopicID}
	s.Forget(t.String())
	s.repairs[t.String()] = r
}

// filterWords is the size of keys.listed. If it is full, more records are spilled, and nothing else changes.
const filterWords = 1 << 13

// spares reports whether a fold of only some keys can ignore a record: it is old, and no listed record of its key
// precedes it. key is from before r was decoded.
func (k *keys) spares(r *kgo.Record, key []byte) bool {
	if k.only == nil || !k.old(r.Partition, r.Offset) {
		return false
	}
	if k.listed == nil {
		k.listed = make([]uint64, filterWords)
	}
	hash := mix(hashOf(key)) >> 32
	word, bit := &k.listed[hash/64%filterWords], uint64(1)<<(hash%64)
	if k.only.Has(r) {
		*word |= bit
	}
	return *word&bit == 0
}

// span is a range of offsets in some partitions.
type span struct{ start, end fold.Offsets }

// leastSkip is the least number of records between two listed ones that is worth another fetch.
const leastSkip = 4096

// spans returns what a fold must read of a topic, in this order.
func (k *keys) spans(start, end fold.Offsets) (list []span) {
	if !k.allOwn {
		return []span{{start, end}}
	}
	fresh := span{maps.Clone(start), end}
	for partition, oldEnd := range k.repair.Offsets {
		p := int32(partition)
		for i, run := range k.only.Runs(p, start[p], oldEnd, leastSkip) {
			if i == len(list) {
				list = append(list, span{fold.Offsets{}, fold.Offsets{}})
			}
			list[i].start[p], list[i].end[p] = run.From, run.To
		}
		fresh.start[p] = max(start[p], oldEnd)
	}
	return append(list, fresh)
}
