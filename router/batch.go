package router

import (
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// Limits caps the size of a batch, and so the size of a Kafka transaction and the memory used.
type Limits struct {
	Bytes   int // of keys, values and headers, before compression
	Records int
}

// Batch holds the records of consecutive source transactions. They are delivered in one Kafka transaction, together
// with the position after them.
//
// Invariants:
//
//  1. A batch is a prefix of complete source transactions, followed by at most one open transaction, the tail. Only
//     the prefix is delivered, so a consumer sees all of a source transaction or none. The exception is a
//     transaction that alone exceeds the limits: it is split and delivered in pieces.
//  2. Position is the position after the prefix. Records and position are always delivered together (DESIGN,
//     invariant 2).
//
// Records are offsets into one arena, so a full batch needs only a few allocations, all reused. One goroutine owns
// a batch at a time.
type Batch struct {
	limits  Limits
	arena   []byte
	records []Record
	headers []header
	counts  []count // of the changes that did not become records of their topic

	// done is where the prefix ends.
	done mark
	// taken is how many records Take has copied out.
	taken int
	// position is the position after the prefix. It is zero unless moved is set.
	position     checkpoint.Position
	moved        bool
	transactions int       // source transactions that end in the prefix
	oldest       time.Time // commit time of the first of them
	// lastCut is set if the last dead letter was truncated.
	lastCut bool
	// version is at least the highest version of a record.
	version int64
}

// mark is a point in a batch.
type mark struct {
	arena, records, headers, counts int
	version                         int64
}

// span is a piece of the arena; n is -1 for null.
type span struct{ at, n int }

// nullSpan is the span of a null key or value.
var nullSpan = span{n: -1}

// Record is a record in a Batch. Its partition is chosen at delivery.
type Record struct {
	topic      *Topic
	key, value span
	headers    span // range of Batch.headers
	where      placement
	partition  int32 // for placeAt and placeByHash
	dead       bool  // a dead letter
}

// placement selects the partition of a record.
type placement uint8

const (
	placeByKey  placement = iota // murmur2 of the key
	placeFirst                   // no key: partition 0
	placeEvery                   // one in every partition (truncate)
	placeAt                      // Record.partition
	placeByHash                  // Record.partition, modulo the number of partitions
)

// header is a record's header: a constant name and a piece of the arena.
type header struct {
	name  string
	value span
}

// count is a number of changes that did not become records of their topic.
type count struct {
	topic   string
	outcome outcome
	n       int
}

// outcome is why a change did not become a record of its topic.
type outcome uint8

// The outcomes. String returns the metric label.
const (
	outcomeDeadLettered outcome = iota
	outcomeExcluded
	outcomeSetAside
	outcomeTrimmed // a record that is also counted as delivered
)

func (o outcome) String() string {
	return [...]string{"dead_lettered", "excluded", "set_aside", "trimmed"}[o]
}

// NewBatch returns an empty batch. The arena is allocated at full size: doubling would need twice the memory, and
// untouched pages cost nothing.
func NewBatch(l Limits) *Batch {
	return &Batch{limits: l, arena: make([]byte, 0, min(l.Bytes, maxArena)+arenaSlack)}
}

const (
	arenaSlack = 64 << 10 // for the record that reaches the limit
	maxArena   = 64 << 20 // a larger arena grows on demand
)

// Bytes returns the total size of the records.
func (b *Batch) Bytes() int { return len(b.arena) }

// Transactions returns the number of source transactions that end in the prefix.
func (b *Batch) Transactions() int { return b.transactions }

// Added calls each for every record starting at index from. It passes the topic, the number of resulting Kafka
// records, and whether the record is a tombstone or a dead letter.
func (b *Batch) Added(from int, each func(t *Topic, copies int, tombstone, dead bool)) {
	for i := from; i < len(b.records); i++ {
		r := &b.records[i]
		each(r.topic, r.Copies(), r.value.n < 0, r.dead)
	}
}

// Records returns the number of records, including the tail.
func (b *Batch) Records() int { return len(b.records) }

// Ready reports whether the prefix has records to deliver.
func (b *Batch) Ready() bool { return b.done.records > 0 }

// Moved reports whether the prefix advances the position, with or without records.
func (b *Batch) Moved() bool { return b.moved }

// Position returns the position after the prefix. It is valid only if Moved is true.
func (b *Batch) Position() checkpoint.Position { return b.position }

// Full reports whether the limits are reached.
func (b *Batch) Full() bool {
	return len(b.arena) >= b.limits.Bytes || len(b.records) >= b.limits.Records || len(b.counts) >= b.limits.Records
}

// Tail reports whether an open source transaction has changes in the batch.
func (b *Batch) Tail() bool { return b.mark() != b.done }

func (b *Batch) mark() mark {
	return mark{
		arena: len(b.arena), records: len(b.records), headers: len(b.headers), counts: len(b.counts), version: b.version,
	}
}

// Advance extends the prefix to the end of the batch, with p as the position after it. ends is true if a source
// transaction ends here.
func (b *Batch) Advance(p checkpoint.Position, ends bool) {
	b.done = b.mark()
	b.position, b.moved = p, true
	if ends {
		b.transactions++
	}
	// A non-transactional message has no commit time. p then has that of the last transaction, which may be hours
	// old.
	if b.oldest.IsZero() && b.done.records > 0 && (ends || !p.Cut.IsZero()) {
		b.oldest = p.CommitTime
	}
}

// SetPosition sets the position without extending the prefix. It lets a checkpoint be delivered without the tail.
func (b *Batch) SetPosition(p checkpoint.Position) { b.position, b.moved = p, true }

// MoveTail moves the tail into the empty batch to. A tail is moved at most once, to the start of the next batch, so
// each byte is copied at most once.
func (b *Batch) MoveTail(to *Batch) {
	to.Reset()
	if b.version > b.done.version {
		to.version = b.version
	}
	to.arena = append(to.arena, b.arena[b.done.arena:]...)
	to.counts = append(to.counts, b.counts[b.done.counts:]...)
	shift := func(s span) span {
		if s.n < 0 {
			return s
		}
		return span{at: s.at - b.done.arena, n: s.n}
	}
	for _, r := range b.records[b.done.records:] {
		r.key, r.value = shift(r.key), shift(r.value)
		r.headers.at -= b.done.headers
		to.records = append(to.records, r)
	}
	for _, h := range b.headers[b.done.headers:] {
		to.headers = append(to.headers, header{name: h.name, value: shift(h.value)})
	}
	b.truncate(b.done)
}

// Take appends up to n records of the side batch from to b, and reports whether more remain. It stops early if b is
// Full, but always moves one record if there is one. A side batch is never delivered itself.
//
// The last call also moves the counts, empties from and releases its memory. Until then, more changes may be routed
// into from.
func (b *Batch) Take(from *Batch, n int) (more bool) {
	b.version = max(b.version, from.version)
	for i := 0; from.taken < len(from.records) && (i == 0 || i < n && !b.Full()); i++ {
		b.copyRecord(from, &from.records[from.taken])
		from.taken++
	}
	if from.taken < len(from.records) {
		return true
	}
	for _, c := range from.counts {
		b.tallyN(c.topic, c.outcome, c.n)
	}
	*from = Batch{limits: from.limits, arena: []byte{}}
	return false
}

// copyRecord copies a record and all bytes it refers to. Those may be shared with an earlier record of the same
// change.
func (b *Batch) copyRecord(from *Batch, rec *Record) {
	to := *rec
	to.key, to.value = b.put(from.bytes(rec.key)), b.put(from.bytes(rec.value))
	to.headers.at = len(b.headers)
	for _, h := range from.headers[rec.headers.at : rec.headers.at+rec.headers.n] {
		b.headers = append(b.headers, header{name: h.name, value: b.put(from.bytes(h.value))})
	}
	b.records = append(b.records, to)
}

// DropTail discards the open source transaction, which is read again after a restart.
func (b *Batch) DropTail() { b.truncate(b.done) }

func (b *Batch) truncate(m mark) {
	b.arena, b.records = b.arena[:m.arena], b.records[:m.records]
	b.headers, b.counts, b.version = b.headers[:m.headers], b.counts[:m.counts], m.version
}

// Reset empties the batch and keeps its memory, unless one huge row made it far
// larger than the limits.
func (b *Batch) Reset() {
	if cap(b.arena) > 2*b.limits.Bytes+1<<20 {
		b.arena = make([]byte, 0, min(b.limits.Bytes, maxArena)+arenaSlack)
	}
	b.truncate(mark{})
	b.done, b.position, b.moved, b.transactions, b.taken = mark{}, checkpoint.Position{}, false, 0, 0
	b.oldest = time.Time{}
}

func (b *Batch) bytes(s span) []byte {
	if s.n < 0 {
		return nil
	}
	return b.arena[s.at : s.at+s.n : s.at+s.n]
}

// spanFrom returns the piece of the arena from at to its end.
func (b *Batch) spanFrom(at int) span { return span{at: at, n: len(b.arena) - at} }

// tally counts a change that did not become a record of its topic. Counts for the same topic in the tail are
// merged, so ten million excluded changes in one transaction need one entry.
func (b *Batch) tally(topic string, o outcome) { b.tallyN(topic, o, 1) }

func (b *Batch) tallyN(topic string, o outcome, n int) {
	tail := b.counts[b.done.counts:]
	for i := len(tail) - 1; i >= max(0, len(tail)-tallyDepth); i-- {
		if tail[i].topic == topic && tail[i].outcome == o {
			tail[i].n += n
			return
		}
	}
	b.counts = append(b.counts, count{topic: topic, outcome: o, n: n})
}

// CountSetAside counts a change that is dropped because its table, which has the given topic, is set aside.
func (b *Batch) CountSetAside(topic string) { b.tally(topic, outcomeSetAside) }

// tallyDepth is how many recent counts are searched for the same topic.
const tallyDepth = 8

// LastIsTruncated reports whether the last routed change became a dead letter that lacks part of the row.
func (b *Batch) LastIsTruncated() bool { return b.LastIsDeadLetter() && b.lastCut }

// LastIsDeadLetter reports whether the change routed last became a dead letter.
func (b *Batch) LastIsDeadLetter() bool {
	return len(b.records) > 0 && b.records[len(b.records)-1].dead
}

// LastDeadReason returns why the change routed last became a dead letter, or "" if it did not.
func (b *Batch) LastDeadReason() string {
	if !b.LastIsDeadLetter() {
		return ""
	}
	for i, end := b.records[len(b.records)-1].Headers(); i < end; i++ {
		if name, value := b.Header(i); name == "reason" {
			return string(value)
		}
	}
	return ""
}

// put copies v into the arena; nil becomes null.
func (b *Batch) put(v []byte) span {
	if v == nil {
		return nullSpan
	}
	at := len(b.arena)
	b.arena = append(b.arena, v...)
	return b.spanFrom(at)
}
