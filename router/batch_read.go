package router

import "time"

// This file is the read-only view of a batch that producers use. Returned slices point into the batch and are valid
// until it is modified.

// Prefix returns the records to deliver: all but the tail.
func (b *Batch) Prefix() []Record { return b.records[:b.done.records] }

// Key returns the key of r, or nil for a null key.
func (b *Batch) Key(r *Record) []byte { return b.bytes(r.key) }

// Value returns the value of r, or nil for a tombstone.
func (b *Batch) Value(r *Record) []byte { return b.bytes(r.value) }

// Headers returns the total number of headers in the prefix.
func (b *Batch) Headers() int { return b.done.headers }

// Header returns the header with index i. See Record.Headers.
func (b *Batch) Header(i int) (name string, value []byte) {
	h := &b.headers[i]
	return h.name, b.bytes(h.value)
}

// Counts calls each with the numbers of excluded and dead-lettered changes in the prefix. The outcome is the metric
// label.
func (b *Batch) Counts(each func(topic, outcome string, n int)) {
	for _, c := range b.counts[:b.done.counts] {
		each(c.topic, c.outcome.String(), c.n)
	}
}

// Oldest returns the commit time of the first source transaction with records in the prefix, or the zero time.
func (b *Batch) Oldest() time.Time { return b.oldest }

// Version returns a version that no record in the prefix exceeds. It is 0 without format.version.
func (b *Batch) Version() int64 { return b.done.version }

// Topic returns the topic that r goes to.
func (r *Record) Topic() *Topic { return r.topic }

// Dead reports whether r is a dead letter.
func (r *Record) Dead() bool { return r.dead }

// Headers returns the range [first, end) of r's headers, as indexes for Batch.Header.
func (r *Record) Headers() (first, end int) { return r.headers.at, r.headers.at + r.headers.n }

// Copies returns the number of Kafka records that r becomes.
func (r *Record) Copies() int {
	if r.where == placeEvery {
		return int(r.topic.Partitions)
	}
	return 1
}

// Partitions returns the range [first, end) of partitions that r goes to. key is r's key.
func (r *Record) Partitions(key []byte) (first, end int32) {
	switch r.where {
	case placeFirst:
		return 0, 1
	case placeEvery:
		return 0, r.topic.Partitions
	case placeAt:
		return r.partition, r.partition + 1
	case placeByHash:
		first = r.partition % r.topic.keyPartitions()
		return first, first + 1
	}
	first = Partition(key, r.topic.keyPartitions())
	return first, first + 1
}
