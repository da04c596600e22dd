package verify

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"

	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/replication"
)

// pass holds the parameters of one read of a table and its topics. Each pass has its own snapshot.
//
//   - The first pass compares row hashes. It resolves the keys whose last record holds the whole row, which is
//     nearly all of them.
//   - The second compares the remaining keys column by column: those that differ or span several records.
//   - Later passes retry the keys that were written during the previous pass.
type pass struct {
	seed    maphash.Seed
	digests bool
	only    *keySet // the remaining keys; nil: all
	final   bool    // report uncertain keys instead of deferring them
	// settled means that the catalog was as in the checkpoint when the run began; see markSettled.
	settled bool
	// unbounded means that the pass takes no visibilityBound, and is repeated if a record needs one.
	unbounded bool
	// shape identifies the table's columns, which the key hashes depend on.
	shape string
	// eventTopics holds the topics of the outbox rows seen so far.
	eventTopics map[string]bool
	filled      absent.FilledTimes // of an outbox, as far as the passes have found them
	audit       *auditPass         // nil for verify
}

// first reports whether the pass covers all keys.
func (l *pass) first() bool { return l.only == nil }

// begin records the table's shape. It fails if the shape changed, because the deferred keys would no longer match.
func (l *pass) begin(rel *replication.Relation) error {
	shape := fmt.Sprint(*rel)
	if !l.first() && shape != l.shape {
		return errAltered
	}
	l.shape = shape
	return nil
}

// hash returns the hash of a key. All passes over a table use the same seed.
func (l *pass) hash(key []byte) uint64 { return maphash.Bytes(l.seed, key) }

// digestSize is the size of the hashes that replace keys and rows in the first pass. Two different rows collide
// with probability 2^-64.
const digestSize = 8

// digest returns the hash of b, stored in dst, in the first pass. In later passes it returns b.
func (l *pass) digest(dst *[digestSize]byte, b []byte) []byte {
	if !l.digests || b == nil {
		return b
	}
	binary.LittleEndian.PutUint64(dst[:], maphash.Bytes(l.seed, b))
	return dst[:]
}

// keySet is a set of key hashes. Once it exceeds limit, it represents all keys.
type keySet struct {
	limit    int
	keys     map[uint64]bool // false: the key's records are needed, but it is not compared
	overflow bool
}

func newKeySet(limit int) *keySet { return &keySet{limit: limit, keys: map[uint64]bool{}} }

func (k *keySet) add(hash uint64, compared bool) {
	switch {
	case k.overflow:
	case compared:
		k.keys[hash] = true
	default:
		if !k.keys[hash] {
			k.keys[hash] = false
		}
	}
	if len(k.keys) > k.limit {
		k.keys, k.overflow = nil, true
	}
}

// has reports whether a key's records and rows are needed. A nil set contains all keys.
func (k *keySet) has(hash uint64) bool {
	if k == nil {
		return true
	}
	_, found := k.keys[hash]
	return found
}

// compares reports whether a key is one to be compared.
func (k *keySet) compares(hash uint64) bool { return k == nil || k.keys[hash] }

func (k *keySet) empty() bool { return len(k.keys) == 0 && !k.overflow }

// join adds the keys of another set.
func (k *keySet) join(o *keySet) {
	if o.overflow {
		k.keys, k.overflow = nil, true
	}
	for hash, compared := range o.keys {
		k.add(hash, compared)
	}
}

// next returns the following pass, or false if no keys were deferred.
func (c *tablePass) next() (pass, bool) {
	left := c.comparison.deferred
	if left.empty() {
		return pass{}, false
	}
	next := pass{seed: c.seed, only: left, shape: c.shape, eventTopics: c.eventTopics, filled: c.filled}
	left.join(c.moved) // rows may carry over columns from their previous keys
	if left.overflow {
		next.only = nil
	}
	return next, true
}

// logStart logs the start of the pass.
func (c *tablePass) logStart() {
	e := c.o.Logger.Info().Str("table", c.table.String())
	if c.digests {
		e.Msg("comparing")
		return
	}
	if c.only != nil {
		e = e.Int("keys", len(c.only.keys))
	}
	e.Msg("rechecking")
}

// join adds the results of a pass. A pass over all keys replaces earlier results.
func (t *TableReport) join(c *tablePass) {
	if c.first() {
		*t = c.report
		return
	}
	t.addCounts(&c.report)
	t.Snapshot, t.LSN = c.report.Snapshot, c.report.LSN
}
