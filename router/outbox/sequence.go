package outbox

import (
	"hash/maphash"

	"github.com/walrelay/walrelay/replication"
)

// SequenceFault describes an event whose aggregate_seq does not follow the previous one of its aggregate. The event
// is still delivered; consumers decide what the fault means.
type SequenceFault struct {
	Table     string // schema.table, or the message prefix
	Aggregate string // type and id, truncated; set only if First
	Last, Seq int64
	// First is true if no earlier fault is remembered for this aggregate.
	First bool
}

// The kinds of SequenceFault, as used in the metric label.
const (
	SequenceGap      = "gap"      // numbers were skipped
	SequenceBackward = "backward" // not greater than the previous number
)

// Kind is SequenceGap or SequenceBackward.
func (f *SequenceFault) Kind() string {
	if f.Seq > f.Last {
		return SequenceGap
	}
	return SequenceBackward
}

// seqWatch tracks the highest aggregate_seq of about 65,000 aggregates in two megabytes. It is a set-associative
// cache with LRU eviction. An evicted aggregate starts over.
type seqWatch struct {
	seed maphash.Seed
	sets [][seqWays]seqEntry // the length is a power of two
	gaps bool                // report gaps: numbers are consecutive within an aggregate
}

type seqEntry struct {
	hash     uint64 // of the aggregate; 0 for none
	seq      int64
	reported bool
}

const (
	seqSets = 1 << 14
	seqWays = 4 // entries per set, most recent first
)

// newSeqWatch returns an empty seqWatch. Its memory is allocated at the first event.
func newSeqWatch(gaps bool) *seqWatch { return &seqWatch{seed: maphash.MakeSeed(), gaps: gaps} }

// step records an event's sequence number and reports whether it is a fault.
func (w *seqWatch) step(hash uint64, seq int64) (last int64, first, fault bool) {
	if w.sets == nil {
		w.sets = make([][seqWays]seqEntry, seqSets)
	}
	hash |= 1 // 0 marks an empty entry
	set := &w.sets[hash>>1%seqSets]
	at := 0
	for at < seqWays-1 && set[at].hash != hash {
		at++
	}
	p := set[at]
	if p.hash != hash {
		p = seqEntry{hash: hash, seq: seq}
	} else {
		last, fault = p.seq, seq <= p.seq || w.gaps && seq > p.seq+1
		first = fault && !p.reported
		p.reported = p.reported || fault
		p.seq = max(p.seq, seq)
	}
	copy(set[1:at+1], set[:at])
	set[0] = p
	return last, first, fault
}

// watchSequence enables sequence checks if events have an aggregate id and a sequence number. sequence_num numbers
// the whole table, so only its order is checked.
func (p *Plan) watchSequence() {
	c := p.fields[fieldSeq]
	if c < 0 || p.fields[fieldAggregateID] < 0 {
		return
	}
	ofTable, _ := p.source.recognised("sequence_num")
	p.sequence = newSeqWatch(c != ofTable && p.source.columns[c].name != "sequence_num")
}

// CheckSequence checks the sequence number of the row that AppendEvent converted last, if its event will be
// delivered. It passes any fault to report, which may be nil.
func (p *Plan) CheckSequence(row replication.Tuple, report func(*SequenceFault)) {
	w := p.sequence
	if w == nil || report == nil {
		return
	}
	if p.derived != nil {
		row = p.derived.values
	}
	id := row[p.fields[fieldAggregateID]]
	seq, ok := parseInteger(row[p.fields[fieldSeq]].Text)
	if !ok || id.Kind != replication.ValueText {
		return
	}
	hash := maphash.Bytes(w.seed, id.Text)
	kind := p.fields[fieldAggregateType]
	if kind >= 0 {
		hash = hash*31 + maphash.Bytes(w.seed, row[kind].Text)
	}
	last, first, fault := w.step(hash, seq)
	if !fault {
		return
	}
	f := SequenceFault{Table: p.source.path, Last: last, Seq: seq, First: first}
	if first {
		f.Aggregate = cutText(string(id.Text))
		if kind >= 0 {
			f.Aggregate = cutText(string(row[kind].Text)) + " " + f.Aggregate
		}
	}
	report(&f)
}
