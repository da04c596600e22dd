package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
)

// Delivered is a committed record that has a position header.
type Delivered struct {
	Topic    string
	Commit   checkpoint.LSN
	Seq      uint64
	Snapshot bool // Commit is that of the transaction before it
}

func parseDelivered(r *kgo.Record) (Delivered, bool) {
	for _, h := range r.Headers {
		if h.Key == "position" {
			commit, seq, snapshot, err := checkpoint.ParseHeader(string(h.Value))
			return Delivered{r.Topic, commit, seq, snapshot}, err == nil
		}
	}
	return Delivered{}, false
}

// before orders records as they were delivered. Snapshot rows follow the transaction whose commit LSN they have.
func (d Delivered) before(o Delivered) bool {
	if d.Commit == o.Commit && d.Snapshot != o.Snapshot {
		return o.Snapshot
	}
	return cmp.Or(cmp.Compare(d.Commit, o.Commit), cmp.Compare(d.Seq, o.Seq)) < 0
}

// ReadCommits calls fn with the commit LSN of each streamed record that was written since a time. It reads each
// partition up to its first record past until. It reads all topics that it can, even if it returns an error.
func ReadCommits(
	ctx context.Context, cl *kgo.Client, topics []string, since time.Time, until checkpoint.LSN, fn func(checkpoint.LSN),
) error {
	return readSince(ctx, cl, topics, since, func(r *kgo.Record, _ int) bool {
		d, ok := parseDelivered(r)
		if ok && !d.Snapshot {
			fn(d.Commit)
		}
		return !ok || d.Commit <= until
	})
}

// ReadPositions calls fn with each position that was committed since a time, oldest first, and with the time when it
// was written. Compaction may have removed all but the last.
func (s *Store) ReadPositions(ctx context.Context, since time.Time, fn func(checkpoint.Position, time.Time)) error {
	var damaged error
	err := readSince(ctx, s.cl, []string{s.o.Topic}, since, func(r *kgo.Record, _ int) bool {
		if string(r.Key) != checkpoint.KeyPosition || r.Value == nil {
			return true
		}
		c, _, _, err := checkpoint.DecodePosition(r.Value)
		if err == nil {
			fn(c.Position, r.Timestamp)
		}
		damaged = cmp.Or(damaged, err)
		return true
	})
	return cmp.Or(err, damaged)
}

const (
	// lostTimeout limits the search for a first record past the checkpoint, because it delays every start. After an
	// election, electedTimeout does.
	lostTimeout = 10 * time.Second
	// lostRecords is how many records of a partition are searched for it. Only other producers write so many.
	lostRecords = 1000
)

// FindLost returns the last record that this transactional id has committed after the checkpoint that s has loaded,
// whose position is at. Its Topic is empty if there is none. By invariant 2 there is one only if Kafka has lost
// checkpoints. Call it after Fence and Load. It searches all topics that it can, even if it returns an error.
//
// Producer id and epoch tell such a record from another connector's, and from one before a rewind. Timestamps only
// narrow the search.
//
// A search that fails is repeated within its time limit, because brokers return one by one after a crash.
func (p *Producer) FindLost(ctx context.Context, s *Store, at checkpoint.Position, topics []string) (Delivered, error) {
	current, _, err := p.client.ProducerID(ctx)
	if err != nil {
		return Delivered{}, fmt.Errorf("read the producer id: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := s.lostPatience()
	limit, deadline := time.AfterFunc(patience, cancel), time.Now().Add(patience)
	defer limit.Stop()
	var last Delivered
	examine := func(r *kgo.Record, n int) bool {
		if d, ok := parseDelivered(r); ok && follows(r, d, s.loaded, current, at) {
			limit.Stop() // the remedy needs the very last one
			if last.Topic == "" || last.before(d) {
				last = d
			}
		}
		return last.Topic != "" || n < lostRecords
	}
	const waiting = "cannot check yet whether Kafka has lost checkpoints"
	for repeated := false; ; repeated = true {
		err = readSince(ctx, s.cl, topics, s.loaded.Timestamp.Add(time.Millisecond), examine)
		if err == nil || TopicDenied(err) || ctx.Err() != nil || time.Until(deadline) < 2*censusPause {
			return last, err
		}
		if !repeated {
			p.o.Logger.Warn().Err(err).Stringer("limit", patience).Msg(waiting + "; trying again")
		}
		p.leftovers.reportCause(waiting + ": " + err.Error())
		if connect.Sleep(ctx, censusPause) != nil {
			return last, err
		}
	}
}

// lostPatience returns the time limit of FindLost. Checkpoints are lost in an election, as a rule. Without one, a topic
// that has no leader should not hold up the others.
func (s *Store) lostPatience() time.Duration {
	if s.epoch > s.loaded.LeaderEpoch {
		return electedTimeout
	}
	return lostTimeout
}

// follows reports whether r was committed after the checkpoint in the record cp. current is the producer id that the
// transactional id has now. Without transaction version 2, a whole session has one epoch.
func follows(r *kgo.Record, d Delivered, cp *kgo.Record, current int64, at checkpoint.Position) bool {
	switch {
	case !r.Attrs.IsTransactional(), r.ProducerID != cp.ProducerID && r.ProducerID != current:
		return false
	case r.ProducerID == cp.ProducerID && r.ProducerEpoch != cp.ProducerEpoch:
		return r.ProducerEpoch > cp.ProducerEpoch
	case d.Snapshot:
		return d.Commit > max(at.CommitLSN, at.LSN)
	}
	return !at.HasTransaction(d.Commit) && d.Seq >= at.Skip(d.Commit)
}

// Moved reports whether a checkpoint was written after the one that Load returned.
func (s *Store) Moved(ctx context.Context) (bool, error) {
	sp, err := s.stableSpan(ctx)
	if err != nil {
		return false, err
	}
	r, err := s.lastBefore(ctx, sp.start, sp.end, checkpoint.KeyPosition)
	return r != nil && r.Offset > s.loaded.Offset, err
}

var errEnough = errors.New("enough records are read")

// graver returns the first of two errors, either of which may be nil. A denial gives way, because callers excuse it.
func graver(first, next error) error {
	if next != nil && (first == nil || TopicDenied(first) && !TopicDenied(next)) {
		return next
	}
	return first
}

// readSince passes each partition's committed records to fn, from the first that was written at since or later, until
// fn returns false. n counts a partition's records. Missing topics are skipped. It returns an error only at the end.
func readSince(
	ctx context.Context, cl *kgo.Client, topics []string, since time.Time, fn func(r *kgo.Record, n int) (more bool),
) error {
	all, first := listPartitions(ctx, cl, topics)
	starts, err := listOffsets(ctx, cl, all, since.UnixMilli(), readCommitted)
	first = graver(first, err)
	var written []topicPartition
	for tp, offset := range starts {
		if offset >= 0 {
			written = append(written, tp)
		}
	}
	ends, err := listOffsets(ctx, cl, written, latest, readCommitted)
	first = graver(first, err)
	for tp, end := range ends {
		if end-starts[tp] < 2 { // only a transaction marker, as after the last delivery
			continue
		}
		n := 0
		err := NewPartitionReader(cl, tp.topic, tp.partition, fetchBytes).Read(ctx, starts[tp], end,
			func(records []*kgo.Record) error {
				for _, r := range records {
					if n++; !fn(r, n) {
						return errEnough
					}
				}
				return nil
			})
		if !errors.Is(err, errEnough) {
			first = graver(first, err)
		}
	}
	return first
}

type topicPartition struct {
	topic     string
	partition int32
}

// listPartitions does not use kadm, for which one denied topic fails them all.
func listPartitions(ctx context.Context, cl *kgo.Client, topics []string) (all []topicPartition, first error) {
	if len(topics) == 0 {
		return nil, nil
	}
	resp, err := metadataRequest(topics...).RequestWith(ctx, cl)
	if err != nil {
		return nil, fmt.Errorf("describe topics: %w", err)
	}
	for _, t := range resp.Topics {
		err := kerr.ErrorForCode(t.ErrorCode)
		if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) && !errors.Is(err, kerr.InvalidTopicException) {
			first = graver(first, fmt.Errorf("describe topic %s: %w", *t.Topic, err))
		}
		for _, p := range t.Partitions {
			all = append(all, topicPartition{*t.Topic, p.Partition})
		}
	}
	return all, first
}

// listOffsets returns the offsets for a timestamp, as a consumer with this isolation sees them; -1 if there is none.
func listOffsets(
	ctx context.Context, cl *kgo.Client, partitions []topicPartition, timestamp int64, isolation int8,
) (offsets map[topicPartition]int64, first error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	byTopic := map[string][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, tp := range partitions {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = tp.partition, timestamp
		byTopic[tp.topic] = append(byTopic[tp.topic], p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	for topic, list := range byTopic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: list})
	}
	offsets = map[topicPartition]int64{}
	for _, shard := range cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			first = graver(first, fmt.Errorf("list offsets: %w", shard.Err))
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					first = graver(first, fmt.Errorf("list offsets of topic %s: %w", t.Topic, err))
					continue
				}
				offsets[topicPartition{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	return offsets, first
}
