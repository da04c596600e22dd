package membership

import (
	"hash/maphash"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A DEFERRABLE constraint lets two rows have the same key within a transaction, as in SET id = id + 1. When one of
// them leaves the key, its delete removes the other from the topic. The stream cannot repair that, because the other
// row need not be in it. So the table is re-read if a transaction gives a key to a row and later takes it from one.

// deferrableKeys returns the record keys that only a deferrable constraint keeps unique, by table.
func deferrableKeys(
	proofs map[string]checkpoint.Member, indexes map[uint32][]replication.UniqueIndex,
) map[uint32][]string {
	keys := map[uint32][]string{}
	for _, m := range proofs {
		if !m.Outbox && isDeferrable(m.Key, indexes[m.OID]) {
			keys[m.OID] = m.Key
		}
	}
	return keys
}

func isDeferrable(key []string, indexes []replication.UniqueIndex) (deferrable bool) {
	for _, x := range indexes {
		if slices.ContainsFunc(x.Columns, func(c string) bool { return !slices.Contains(key, c) }) {
			continue // it does not keep the key unique
		}
		if !x.Deferrable {
			return false
		}
		deferrable = true
	}
	return deferrable
}

// maxGivenKeys bounds the memory for one transaction. Beyond it, every key counts as given.
const maxGivenKeys = 1 << 18

// sharedKeys detects keys that two rows may have had at the same time.
type sharedKeys struct {
	columns map[uint32][]string // from deferrableKeys
	txn     checkpoint.LSN
	given   map[uint64]bool // hashes of the keys that txn has given to rows
	hash    maphash.Hash
}

// observe reports whether c takes a key from a row after its transaction has given that key to a row.
func (s *sharedKeys) observe(c *replication.Change) bool {
	if s.columns[c.Relation.OID] == nil || c.Txn == nil {
		return false
	}
	if len(c.Old) == 0 && c.Op != replication.OpCreate { // the key is unchanged
		return false
	}
	if s.given == nil || s.txn != c.Txn.CommitLSN {
		s.txn, s.given = c.Txn.CommitLSN, map[uint64]bool{}
	}
	from, to := s.hashKey(c, c.Old), s.hashKey(c, c.New)
	if from == to {
		return false
	}
	full := len(s.given) >= maxGivenKeys
	if len(c.New) > 0 && !full {
		s.given[to] = true
	}
	if len(c.Old) == 0 {
		return false
	}
	return full || s.given[from]
}

// hashKey hashes the table of c and the key in row, which is c.Old or c.New.
func (s *sharedKeys) hashKey(c *replication.Change, row replication.Tuple) uint64 {
	key := s.columns[c.Relation.OID]
	s.hash.Reset()
	maphash.WriteComparable(&s.hash, c.Relation.OID)
	for i, v := range row {
		if !slices.Contains(key, c.Relation.Columns[i].Name) {
			continue
		}
		if v.Kind == replication.ValueUnchanged && len(c.Old) > 0 {
			v = c.Old[i]
		}
		_, _ = s.hash.Write(v.Text) // never fails
		_ = s.hash.WriteByte(0)
	}
	return s.hash.Sum64()
}
