package lookup

import (
	"hash/maphash"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	maxVersionBytes = 4 << 20
	versionOverhead = 64 // what an entry takes besides its key
)

// laterVersions remembers the rows that a read has found to be ahead of the stream. A row that changes throughout a
// backlog is then read twice: for its first change, and for its last.
type laterVersions struct {
	seed  maphash.Seed
	rows  map[versionKey]version
	bytes int
}

type versionKey struct {
	statement int
	key       string
}

type version struct {
	hash    uint64         // of the columns that the statement compares; 0 if the key had no row
	horizon checkpoint.XID // the read saw every transaction before this one
}

func newLaterVersions() laterVersions {
	return laterVersions{seed: maphash.MakeSeed(), rows: map[versionKey]version{}}
}

// add remembers the row that s has found for a key, or nil.
func (v *laterVersions) add(s *rowStatement, key string, row replication.Tuple, horizon checkpoint.XID) {
	if v.bytes >= maxVersionBytes {
		clear(v.rows)
		v.bytes = 0
	}
	v.rows[versionKey{s.id, key}] = version{v.hash(s, row), horizon}
	v.bytes += versionOverhead + len(key)
}

// supersede reports whether a read that saw q's transaction has found other values. s may be nil. A collision of hashes
// only costs a read.
func (v *laterVersions) supersede(s *rowStatement, q *question) bool {
	if s == nil {
		return false
	}
	found := v.rows[versionKey{s.id, q.key}]
	return q.xid < found.horizon && found.hash != v.hash(s, q.row)
}

func (v *laterVersions) hash(s *rowStatement, row replication.Tuple) (sum uint64) {
	if row == nil {
		return 0
	}
	for _, i := range s.compared {
		sum = 31*sum + maphash.Bytes(v.seed, row[i].Text)
	}
	return sum
}
