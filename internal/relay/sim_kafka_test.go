package relay

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// simKafka holds the committed records.
type simKafka struct {
	topics     map[string]*simTopic
	partitions int32     // of each table topic
	grown      time.Time // when the last one was added
	producer   int64     // the connector's producer id
	compacted  bool      // that has happened, so the topics' settings show it

	// The checkpoint topic. A request's offset is its index, and a deleted one has no ID.
	positionRecord, stateRecord []byte
	requests                    []checkpoint.Request
	position                    checkpoint.Position
	decoded                     *checkpoint.Checkpoint // nil if more than its position is out of date
}

type simTopic struct {
	router.Topic
	records    []kgo.Record // in the order of their commits
	start, end fold.Offsets
}

const deadTopic = "dead"

func newSimKafka() *simKafka {
	k := &simKafka{topics: map[string]*simTopic{}, producer: 1, position: checkpoint.Beginning(simStart)}
	for _, name := range []string{"t", "a", "a2", "b", "b2", "k", "k2", deadTopic, schemaTopic} {
		k.addTopic(name)
	}
	k.addPartition()
	k.addPartition()
	return k
}

func (k *simKafka) addTopic(name string) {
	t := &simTopic{Topic: router.Topic{Name: name, MaxMessageBytes: 1 << 20}, start: fold.Offsets{}, end: fold.Offsets{}}
	for partition := range k.partitions {
		t.start[partition], t.end[partition] = 0, 0
	}
	t.SetPartitions(k.partitions)
	k.topics[name] = t
}

func (k *simKafka) addPartition() {
	for _, t := range k.topics {
		t.start[k.partitions], t.end[k.partitions] = 0, 0
		t.SetPartitions(k.partitions + 1)
	}
	k.partitions, k.grown = k.partitions+1, time.Now()
}

// Lookup implements router.Topics.
func (k *simKafka) Lookup(name string) *router.Topic { return &k.topics[name].Topic }

func (k *simKafka) append(r kgo.Record) {
	t := k.topics[r.Topic]
	r.Offset, r.Timestamp = t.end[r.Partition], time.Now()
	t.end[r.Partition]++
	t.records = append(t.records, r)
}

// produce commits the records of a batch, and returns them.
func (k *simKafka) produce(b *router.Batch, producer int64) (records []kgo.Record) {
	for i := range b.Prefix() {
		r := &b.Prefix()[i]
		out := kgo.Record{
			Topic: r.Topic().Name, Key: slices.Clone(b.Key(r)), Value: slices.Clone(b.Value(r)), ProducerID: producer,
			Attrs: kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: true}),
		}
		for h, end := r.Headers(); h < end; h++ {
			name, value := b.Header(h)
			out.Headers = append(out.Headers, kgo.RecordHeader{Key: name, Value: slices.Clone(value)})
		}
		for partition, end := r.Partitions(out.Key); partition < end; partition++ {
			out.Partition = partition
			k.append(out)
			records = append(records, out)
		}
	}
	return records
}

// compact keeps the last record of each key in each partition.
func (t *simTopic) compact() {
	type slot struct {
		key       string
		partition int32
	}
	last := map[slot]int64{}
	for _, r := range t.records {
		last[slot{string(r.Key), r.Partition}] = r.Offset
	}
	t.records = slices.DeleteFunc(t.records, func(r kgo.Record) bool {
		return r.Key != nil && r.Offset < last[slot{string(r.Key), r.Partition}]
	})
}

// expire removes the oldest n records, as retention does.
func (t *simTopic) expire(n int) {
	for _, r := range t.records[:n] {
		t.start[r.Partition] = r.Offset + 1
	}
	t.records = t.records[n:]
}

// store commits a checkpoint.
func (k *simKafka) store(log *checkpoint.Log, cp *checkpoint.Checkpoint) error {
	records, err := log.Records(cp)
	for _, r := range records {
		switch id, isRequest := checkpoint.RequestID(r.Key); {
		case isRequest && r.Value == nil:
			k.requests[slices.IndexFunc(k.requests, func(r checkpoint.Request) bool { return r.ID == id })].ID = ""
		case isRequest: // from NewRequests
		case string(r.Key) == checkpoint.KeyState:
			k.stateRecord = slices.Clone(r.Value)
		default:
			k.positionRecord = slices.Clone(r.Value)
		}
	}
	log.Committed(0)
	k.requests, k.position = append(k.requests, cp.NewRequests...), cp.Position
	if len(cp.Members)+len(cp.Tables) > 0 {
		k.decoded = nil
	}
	return err
}

// load decodes the checkpoint. The caller must not change it.
func (s *sim) load() checkpoint.Checkpoint {
	k := s.kafka
	if k.positionRecord == nil {
		return checkpoint.Checkpoint{Position: k.position, Source: checkpoint.Source{SystemID: "1", Database: "db"}}
	}
	if k.decoded == nil {
		cp, _, delta, err := checkpoint.DecodePosition(k.positionRecord)
		s.must(err)
		s.must(checkpoint.DecodeState(k.stateRecord, &cp))
		cp.Apply(delta)
		k.decoded = &cp
	}
	k.decoded.Position = k.position
	return *k.decoded
}

func (k *simKafka) requestsFrom(_ context.Context, offset int64) (snapshot.RequestBatch, error) {
	deleted := func(r checkpoint.Request) bool { return r.ID == "" }
	return snapshot.RequestBatch{
		Requests: slices.DeleteFunc(slices.Clone(k.requests[offset:]), deleted), From: offset, Next: int64(len(k.requests)),
	}, nil
}

// simReader reads topics for sweeps and comparisons. Each call is a step.
type simReader struct{ *sim }

func (s simReader) List(ctx context.Context, topics ...string) (start, end map[string]fold.Offsets, _ error) {
	if err := s.await(ctx); err != nil {
		return nil, nil, err
	}
	start, end = map[string]fold.Offsets{}, map[string]fold.Offsets{}
	for _, name := range topics {
		start[name], end[name] = maps.Clone(s.kafka.topics[name].start), maps.Clone(s.kafka.topics[name].end)
	}
	return start, end, nil
}

func (s simReader) Read(ctx context.Context, topic string, start, end fold.Offsets, handle func(*kgo.Record) error) error {
	if err := s.await(ctx); err != nil {
		return err
	}
	t := s.kafka.topics[topic]
	for partition, last := range end {
		if first := start[partition]; first < last && first < t.start[partition] {
			return kerr.OffsetOutOfRange
		}
	}
	for _, r := range slices.Clone(t.records) { // handle may wait, while the topic changes
		if r.Offset < start[r.Partition] || r.Offset >= end[r.Partition] {
			continue
		}
		fold.HideStandIn(&r) // as in fold.Reader
		if err := handle(&r); err != nil {
			return err
		}
	}
	return nil
}

func (s simReader) config(_ context.Context, topic string) (map[string]string, error) {
	policy := "delete"
	switch created := s.kafka.topics[topic].Compacted; {
	case created && !s.did["expire"]: // for that, an operator has added retention
		policy = "compact"
	case created, s.kafka.compacted:
		policy = "compact,delete"
	}
	return map[string]string{"cleanup.policy": policy, "retention.ms": "1000", "retention.bytes": "-1"}, nil
}
