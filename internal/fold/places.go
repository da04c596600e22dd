package fold

import "github.com/twmb/franz-go/pkg/kgo"

// Places is a set of records of one topic. Neighbors share their memory, as do the rows of a dropped partition.
type Places map[block]uint64

type block struct {
	partition int32
	number    int64
}

// blockRecords is the bits of a value of Places, and blockSize about the memory of an entry.
const blockRecords, blockSize = 64, 48

// Add adds a record, and returns the set, which may have been nil.
func (p Places) Add(partition int32, offset int64) Places {
	if p == nil {
		return Places{}.Add(partition, offset)
	}
	p[block{partition, offset / blockRecords}] |= 1 << (offset % blockRecords)
	return p
}

// Has reports whether a record is in the set.
func (p Places) Has(r *kgo.Record) bool {
	return p[block{r.Partition, r.Offset / blockRecords}]>>(r.Offset%blockRecords)&1 == 1
}

// Bytes returns about how much memory the set takes.
func (p Places) Bytes() int { return len(p) * blockSize }
