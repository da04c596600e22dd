package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fetchBytes is how much is fetched from a partition at a time, and how much may wait before fetching pauses.
const fetchBytes = 1 << 20

// Offsets has the next offset to read, by topic and partition.
type Offsets map[string]map[int32]int64

// merger reads the partitions of several topics as one sequence, in the order in which walrelay sent the records.
//
// Each partition is in that order already, so the next record is the first of some partition. The difficulty is a
// partition without a waiting record: an earlier one may be on its way. But whatever precedes a visible record is in
// the log already. So the merger lists the end offsets after it has fetched a record, and releases that record once
// every partition has one waiting or is read to its end.
type merger struct {
	client     *kgo.Client
	topics     []string
	partitions map[partitionID]*partition
	offsets    Offsets // after the records that were taken
	listings   int     // how often the end offsets were listed
}

type partitionID struct {
	topic  string
	number int32
}

type partition struct {
	queue   []entry
	bytes   int   // in queue
	fetched int64 // the next offset to arrive
	end     int64 // at the last listing
	paused  bool
}

type entry struct {
	*kgo.Record
	position string
	size     int
	listings int // when it was fetched
}

// before reports whether walrelay sent e before o. Positions show that only within one run of the connector: they go
// back in a rewind, and may do so when the database moves to another cluster. Each run has a higher producer epoch.
func (e *entry) before(o *entry) bool {
	sameProducer := e.Attrs.IsTransactional() && e.ProducerID == o.ProducerID
	switch {
	case sameProducer && e.ProducerEpoch != o.ProducerEpoch:
		return e.ProducerEpoch < o.ProducerEpoch
	case e.ProducerID != o.ProducerID && !e.Timestamp.Equal(o.Timestamp): // Kafka replaces the id now and then
		return e.Timestamp.Before(o.Timestamp)
	}
	return e.position < o.position
}

func newMerger(ctx context.Context, brokers, topics []string, from Offsets) (*merger, error) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords(), // a partition ends with a transaction marker
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), // records that retention has removed are an error
		kgo.FetchMaxPartitionBytes(fetchBytes),
		kgo.FetchMaxWait(100*time.Millisecond), // a resumed partition waits for the running fetch
	)
	if err != nil {
		return nil, err
	}
	m := &merger{client: client, topics: topics, partitions: map[partitionID]*partition{}, offsets: from}
	if err := m.list(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return m, nil
}

// peek waits until the next record is known, and returns it.
func (m *merger) peek(ctx context.Context) (entry, error) {
	for {
		first, complete := m.first()
		var err error
		switch {
		case first == nil || !complete:
			err = m.fetch(ctx)
		case first.listings == m.listings:
			err = m.list(ctx)
		default:
			return *first, nil
		}
		if err != nil {
			return entry{}, err
		}
	}
}

// ready returns the next record if it is known without waiting.
func (m *merger) ready() (entry, bool) {
	if first, complete := m.first(); first != nil && complete && first.listings < m.listings {
		return *first, true
	}
	return entry{}, false
}

// first returns the earliest waiting record, and whether every partition has one or is at its end.
func (m *merger) first() (first *entry, complete bool) {
	for _, p := range m.partitions {
		if len(p.queue) == 0 {
			if p.fetched < p.end {
				return nil, false
			}
		} else if e := &p.queue[0]; first == nil || e.before(first) {
			first = e
		}
	}
	return first, true
}

// take removes the record that peek or ready has returned.
func (m *merger) take(e entry) {
	p := m.partitions[partitionID{e.Topic, e.Partition}]
	p.queue[0] = entry{}
	p.queue, p.bytes = p.queue[1:], p.bytes-e.size
	m.offsets[e.Topic][e.Partition] = e.Offset + 1
	if p.paused && p.bytes < fetchBytes/2 {
		p.paused = false
		m.client.ResumeFetchPartitions(map[string][]int32{e.Topic: {e.Partition}})
	}
}

func (m *merger) fetch(ctx context.Context) error {
	fetches := m.client.PollFetches(ctx)
	for _, f := range fetches.Errors() {
		return fmt.Errorf("read topic %q: %w", f.Topic, f.Err)
	}
	for r := range fetches.RecordsAll() {
		p := m.partitions[partitionID{r.Topic, r.Partition}]
		p.fetched = r.Offset + 1
		if r.Attrs.IsControl() || header(r, "replay") != "" {
			continue
		}
		const overhead = 400 // the Record and its headers
		e := entry{r, header(r, "position"), len(r.Key) + len(r.Value) + overhead, m.listings}
		if len(e.position) <= lsnDigits {
			return fmt.Errorf("topic %s, partition %d, offset %d has no position header: it is not from "+
				"walrelay's stream", r.Topic, r.Partition, r.Offset)
		}
		p.queue, p.bytes = append(p.queue, e), p.bytes+e.size
		if !p.paused && p.bytes >= fetchBytes {
			p.paused = true
			m.client.PauseFetchPartitions(map[string][]int32{r.Topic: {r.Partition}})
		}
	}
	return nil
}

// list updates the end offsets, and starts to read new partitions. The offsets include open Kafka transactions,
// because a commit does not become visible in all partitions at once.
func (m *merger) list(ctx context.Context) error {
	admin := kadm.NewClient(m.client)
	ends, err := admin.ListEndOffsets(ctx, m.topics...)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return fmt.Errorf("list the end offsets of %v: %w", m.topics, err)
	}
	m.listings++
	var starts kadm.ListedOffsets
	for topic, partitions := range ends {
		for number, end := range partitions {
			id := partitionID{topic, number}
			if m.partitions[id] == nil {
				if starts == nil {
					if starts, err = admin.ListStartOffsets(ctx, m.topics...); err == nil {
						err = starts.Error()
					}
					if err != nil {
						return fmt.Errorf("list the start offsets of %v: %w", m.topics, err)
					}
				}
				m.add(id, starts[topic][number].Offset)
			}
			m.partitions[id].end = end.Offset
		}
	}
	return nil
}

// add reads a partition from its stored offset, or from start if retention has passed that. Only transaction markers
// may have been removed: the Reader notices missing changes by their count.
func (m *merger) add(id partitionID, start int64) {
	if m.offsets[id.topic] == nil {
		m.offsets[id.topic] = map[int32]int64{}
	}
	at := max(m.offsets[id.topic][id.number], start)
	m.partitions[id] = &partition{fetched: at}
	m.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{id.topic: {id.number: kgo.NewOffset().At(at)}})
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}
