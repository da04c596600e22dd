package find

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

const (
	// One response is in memory at a time. Compressed records can be a hundred times larger once decoded, so a fetch
	// begins small, and grows only while its records stay below decodedBytes.
	minFetch, maxFetch, decodedBytes = 64 << 10, 1 << 20, 4 << 20
	// Kafka reads only forwards, so a partition is read in windows from its end. They grow from firstWindow offsets to
	// windowBytes, because the last fetch of each is partly wasted.
	firstWindow, windowBytes = 16, 16 << 20
	// usualRecord is a generous guess at the size of a record, for the first window within a small budget.
	usualRecord = 4 << 10
	// A partition keeps this much of its matches, or the number that was asked for. An update may lack a large value,
	// which only an earlier record has.
	keptRecords, keptBytes = 100, 16 << 20
)

// budget counts the uncompressed bytes that the searches of one command have read.
type budget struct{ used, limit int64 }

func (b *budget) left() int64 { return b.limit - b.used }

var errBudget = errors.New("the budget is used up")

type partitionID struct {
	topic string
	id    int32
}

// partition is what a search knows of one.
type partition struct {
	partitionID
	end     int64 // of its last stretch
	touched bool
	found   []*kgo.Record // by offset
}

// stretch is a range of offsets [from, to) that is not read yet.
type stretch struct {
	*partition
	from, to int64
	window   int64
	fetch    int32
	reached  time.Time // of the oldest record that was read behind it; zero before the first
}

// search reads topics backwards, and keeps the records that match.
type search struct {
	client *kgo.Client
	topics []string
	budget *budget
	since  time.Time
	wanted int
	// match may decode the record in place.
	match func(*kgo.Record) (bool, error)
	home  partitionID // where the key belongs; zero if that is not known

	partitions map[partitionID]*partition
	unread     []*stretch
	oldest     time.Time
	failures   map[string]error // by topic
	tooOld     bool             // since has left records out
	stuck      bool             // the next record does not fit into the budget
	dropped    bool             // older matches were not kept
}

// list adds what the topics have gained since the last call. It stops at an open transaction unless awaitOpen is set.
func (s *search) list(ctx context.Context, awaitOpen bool) error {
	if s.partitions == nil {
		s.partitions, s.failures = map[partitionID]*partition{}, map[string]error{}
	}
	for _, topic := range s.topics {
		if err := s.listTopic(ctx, topic, awaitOpen); err != nil {
			s.failures[topic] = err
		}
	}
	return context.Cause(ctx)
}

func (s *search) listTopic(ctx context.Context, topic string, awaitOpen bool) error {
	starts, ends, err := fold.NewReader(s.client, 0).List(ctx, topic)
	if err != nil || len(ends[topic]) == 0 {
		return err
	}
	admin := kadm.NewClient(s.client)
	var stable, recent kadm.ListedOffsets
	var stableErr, recentErr error
	if !awaitOpen {
		stable, stableErr = admin.ListCommittedOffsets(ctx, topic)
	}
	if !s.since.IsZero() {
		recent, recentErr = admin.ListOffsetsAfterMilli(ctx, s.since.UnixMilli(), topic)
	}
	if err := cmp.Or(stableErr, recentErr, stable.Error(), recent.Error()); err != nil {
		return fmt.Errorf("list offsets: %w", err)
	}
	for _, id := range slices.Sorted(maps.Keys(ends[topic])) {
		at := partitionID{topic, id}
		p := cmp.Or(s.partitions[at], &partition{partitionID: at})
		s.partitions[at] = p
		from, to := max(starts[topic][id], p.end), ends[topic][id]
		if o, listed := stable.Lookup(topic, id); listed {
			to = min(to, o.Offset)
		}
		if o, listed := recent.Lookup(topic, id); listed && o.Offset > from {
			from, s.tooOld = o.Offset, true
		}
		p.end = max(p.end, to)
		if from < to {
			size := max(1, min(firstWindow, s.budget.left()/usualRecord))
			s.unread = append(s.unread, &stretch{partition: p, from: from, to: to, window: size, fetch: minFetch})
		}
	}
	return nil
}

// run reads until nothing is left, or until stop returns true. stop is told whether the last window had a match.
func (s *search) run(ctx context.Context, stop func(matched bool) (bool, error)) error {
	for len(s.unread) > 0 && !s.stuck {
		matched, err := s.readWindow(ctx, slices.MinFunc(s.unread, s.byUrgency))
		if err != nil {
			return err
		}
		s.unread = slices.DeleteFunc(s.unread, func(x *stretch) bool { return x.from >= x.to })
		if done, err := stop(matched); done || err != nil {
			return err
		}
	}
	return nil
}

// byUrgency puts the key's own partition first, and otherwise the newest records. The last quarter of the budget is
// shared by all partitions, because the key was in another one if partitions were added.
func (s *search) byUrgency(a, b *stretch) int {
	rank := func(x *stretch) (rank int) {
		if x.partitionID != s.home || s.budget.left() < s.budget.limit/4 {
			rank += 2
		}
		if !x.reached.IsZero() {
			rank++
		}
		return rank
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), b.reached.Compare(a.reached))
}

// window is the read of some offsets.
type window struct {
	found     []*kgo.Record
	first     time.Time // of the first record
	bytes     int64
	responses int
	largest   int64 // bytes of one response's records
	matchErr  error
}

// readWindow reads the end of a stretch. A window counts only as a whole, so no match hides a newer one.
func (s *search) readWindow(ctx context.Context, x *stretch) (matched bool, _ error) {
	var w window
	from := max(x.from, x.to-x.window)
	err := kafka.NewPartitionReader(s.client, x.topic, x.id, x.fetch).Read(ctx, from, x.to,
		func(records []*kgo.Record) error { return s.scan(&w, records) })
	switch {
	case ctx.Err() != nil, w.matchErr != nil:
		return false, cmp.Or(context.Cause(ctx), w.matchErr)
	case errors.Is(err, errBudget):
		s.stuck = true
		return false, nil
	case err != nil:
		s.failures[x.topic], x.to = err, x.from
		return false, nil
	}
	x.advance(from, &w, s.budget.left())
	if s.oldest.IsZero() || x.reached.Before(s.oldest) {
		s.oldest = cmp.Or(x.reached, s.oldest)
	}
	x.found = append(x.found, w.found...)
	slices.SortFunc(x.found, func(a, b *kgo.Record) int { return cmp.Compare(a.Offset, b.Offset) })
	x.found = s.newest(x.found)
	return len(w.found) > 0, nil
}

// scan adds the records of one response to a window.
func (s *search) scan(w *window, records []*kgo.Record) error {
	before := w.bytes
	for _, r := range records {
		size := sizeOf(r)
		if size > s.budget.left() {
			return errBudget
		}
		s.budget.used += size
		w.bytes, w.first = w.bytes+size, cmp.Or(w.first, r.Timestamp)
		matches, err := s.match(r)
		if err != nil {
			w.matchErr = err
			return err
		}
		if matches {
			w.found = append(w.found, detach(r))
		}
	}
	w.found, w.responses, w.largest = s.newest(w.found), w.responses+1, max(w.largest, w.bytes-before)
	return nil
}

// advance removes a window that began at from, and chooses the sizes of the next. left is the rest of the budget.
func (x *stretch) advance(from int64, w *window, left int64) {
	perOffset := w.bytes/(x.to-from) + 1
	x.window = max(1, min(4*x.window, min(windowBytes, left/2)/perOffset))
	switch {
	case w.largest > decodedBytes:
		x.fetch = max(x.fetch/2, minFetch)
	case w.responses > 1 && w.largest < decodedBytes/2: // a single response may have had records beyond the window
		x.fetch = min(2*x.fetch, maxFetch)
	}
	x.to, x.touched, x.reached = from, true, cmp.Or(w.first, x.reached)
}

// newest drops the oldest records of a partition that exceed the limits.
func (s *search) newest(records []*kgo.Record) []*kgo.Record {
	var size int64
	for i, r := range slices.Backward(records) {
		if n := len(records) - 1 - i; n >= max(s.wanted, keptRecords) || size > keptBytes {
			s.dropped = true
			return slices.Delete(records, 0, i+1)
		}
		size += sizeOf(r)
	}
	return records
}

func sizeOf(r *kgo.Record) int64 {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return int64(size)
}

// detach copies a record, which would otherwise keep its whole response in memory.
func detach(r *kgo.Record) *kgo.Record {
	c := *r
	c.Key, c.Value, c.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), nil
	for _, h := range r.Headers {
		c.Headers = append(c.Headers, kgo.RecordHeader{Key: string([]byte(h.Key)), Value: bytes.Clone(h.Value)})
	}
	return &c
}

// found returns the matches, oldest first.
func (s *search) found() (all []*kgo.Record) {
	for _, p := range s.partitions {
		all = tail.Merge(all, p.found)
	}
	return all
}

// complete reports whether every record of the topics was read.
func (s *search) complete() bool { return len(s.unread)+len(s.failures) == 0 && !s.tooOld }

// describe adds the search to what earlier ones of the command have read.
func (s *search) describe(to *Searched) {
	since := s.oldest
	for _, x := range s.unread {
		if x.touched && x.reached.After(since) {
			since = x.reached
		}
	}
	if !since.IsZero() {
		to.Since = new(since.UTC())
	}
	for _, p := range s.partitions {
		if p.touched || s.complete() {
			to.Partitions++
		}
	}
	wasComplete := to.Complete || to.Of == 0
	to.Complete = s.complete() && wasComplete
	to.Bytes, to.Of = s.budget.used, to.Of+len(s.partitions)
}
