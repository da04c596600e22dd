package sweep

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/fold"
)

// Found is the keys that a comparison has found without a row.
type Found struct {
	// Records has the last record of each key in each partition. The topic was read up to Read.
	Records fold.Places
	Read    fold.Offsets
	TopicID string // from before the comparison
	Reason  string
	// These are for policy.Authority.
	Audit, Asked, Approved bool
}

// Delete begins a repair of only some keys, in place of an earlier one. They are folded and pass the gate like any
// others.
func (s *Sweeper) Delete(t Table, f Found) {
	r := &repair{table: t, only: f.Records, audit: f.Audit, asked: f.Asked}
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
