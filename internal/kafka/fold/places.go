package fold

import (
	"math/bits"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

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

// Run is the offsets from From up to To.
type Run struct{ From, To int64 }

// Runs returns ascending runs that have all records of a partition from start up to end. At least gap offsets lie
// between two of them.
func (p Places) Runs(partition int32, start, end, gap int64) (runs []Run) {
	var numbers []int64
	for b := range p {
		if b.partition == partition {
			numbers = append(numbers, b.number)
		}
	}
	slices.Sort(numbers)
	for _, number := range numbers {
		records, first := p[block{partition, number}], number*blockRecords
		from := max(start, first+int64(bits.TrailingZeros64(records)))
		to := min(end, first+int64(bits.Len64(records)))
		switch last := len(runs) - 1; {
		case from >= to:
		case last >= 0 && from-runs[last].To < gap:
			runs[last].To = to
		default:
			runs = append(runs, Run{from, to})
		}
	}
	return runs
}

// Bytes returns about how much memory the set takes.
func (p Places) Bytes() int { return len(p) * blockSize }
