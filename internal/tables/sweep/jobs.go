package sweep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// This file has everything that waits for Kafka or the disk. None of it runs on the loop's goroutine.

// Topics reads topics. *fold.Reader implements it.
type Topics interface {
	List(ctx context.Context, topics ...string) (start, end map[string]fold.Offsets, err error)
	Read(ctx context.Context, topic string, start, end fold.Offsets, handle func(*kgo.Record) error) error
}

// Job does slow work. The Sweeper's goroutine must call the function that it returns.
type Job func(context.Context) (finish func())

// Cancellable returns job, and a function that cancels its context, also before it runs.
func Cancellable(job Job) (Job, context.CancelFunc) {
	dropped, cancel := context.WithCancel(context.Background())
	return func(ctx context.Context) func() {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		unlink := context.AfterFunc(dropped, stop)
		defer unlink()
		return job(ctx)
	}, cancel
}

// Workers runs Jobs in the background.
type Workers struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	report  func(ctx context.Context, finish func())
}

// NewWorkers returns Workers whose jobs end with ctx. report passes a job's result to the Sweeper's goroutine. The
// caller must call Close.
func NewWorkers(ctx context.Context, report func(ctx context.Context, finish func())) *Workers {
	w := &Workers{report: report}
	w.ctx, w.cancel = context.WithCancel(ctx)
	return w
}

// Run starts a job.
func (w *Workers) Run(job Job) {
	w.running.Go(func() {
		finish := job(w.ctx)
		if w.ctx.Err() == nil {
			w.report(w.ctx, finish)
		}
	})
}

// Close cancels the jobs and waits for them.
func (w *Workers) Close() {
	w.cancel()
	w.running.Wait()
}

// listTimeout limits a question for offsets. The client itself would wait for a missing leader forever.
const listTimeout = 30 * time.Second

func list(ctx context.Context, from Topics, topics ...string) (start, end map[string]fold.Offsets, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return from.List(ctx, topics...)
}

// startTimeout limits EndOffsets. A partition without a leader must not hold up a start.
const startTimeout = 5 * time.Second

// EndOffsets returns the end offsets of those topics that have ever had a record, and the topics' IDs. It waits for new
// topics' leaders.
func (o Options) EndOffsets(
	ctx context.Context, topics []string,
) (used map[string][]int64, ids map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if ids, err = o.ReadTopicIDs(ctx, topics); err != nil {
		return nil, nil, err
	}
	retry := connect.Backoff{Initial: 20 * time.Millisecond, Max: time.Second}
	_, ends, err := o.Topics.List(ctx, topics...)
	for kerr.IsRetriable(err) && connect.Sleep(ctx, retry.Next()) == nil {
		_, ends, err = o.Topics.List(ctx, topics...)
	}
	used = map[string][]int64{}
	for topic, end := range ends {
		if offsets := byPartition(end); slices.Max(offsets) > 0 {
			used[topic] = offsets
		}
	}
	return used, ids, err
}

// byPartition converts offsets for checkpoint.Repair. A topic that does not exist counts as one empty partition.
func byPartition(offsets fold.Offsets) []int64 {
	list := make([]int64, max(1, len(offsets)))
	for partition := range list {
		list[partition] = offsets[int32(partition)]
	}
	return list
}

func forbidden(err error) bool { return errors.Is(err, kerr.TopicAuthorizationFailed) }

var errFound = errors.New("found")

// findRecord reports whether a topic has a record for which match is true.
func findRecord(
	ctx context.Context, from Topics, topic string, start, end fold.Offsets, match func(*kgo.Record) (bool, error),
) (bool, error) {
	err := from.Read(ctx, topic, start, end, func(r *kgo.Record) error {
		found, err := match(r)
		if found && err == nil {
			return errFound
		}
		return err
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// inspect finds out what would keep a sweep from working, before the table is read. For a table without a key, Keyless
// means that a truncate would remove only its own rows.
func (s *source) inspect(ctx context.Context, from Topics, start, end fold.Offsets) (Obstacle, error) {
	s.forget()
	rows := keylessRows{}
	_, err := findRecord(ctx, from, s.table.Topic, start, end, func(r *kgo.Record) (bool, error) {
		if s.table.Key != nil || r.Value == nil {
			return s.table.Key != nil, nil // the topic may be read
		}
		key, err := s.decodeKey(ctx, r)
		if err != nil {
			return false, err
		}
		switch op, whose, err := s.parse(ctx, r, key); {
		case err != nil, whose == fold.Foreign:
			return false, err
		case op == 't' && whose == fold.Own:
			delete(rows, r.Partition)
		default:
			rows.add(r.Partition, whose)
		}
		return s.NamesConnector() && len(rows) > 0, nil // otherwise any record may be another writer's
	})
	if forbidden(err) {
		return Forbidden, nil
	}
	return rows.obstacle(), err
}

// catchUp adds the records that the topic has gained since the last call. until returns an LSN that no delivered
// position exceeds.
func (k *keys) catchUp(ctx context.Context, from Topics, until func() checkpoint.LSN) error {
	topic := k.source.table.Topic
	starts, ends, err := list(ctx, from, topic)
	if err != nil {
		return err
	}
	k.source.forget()
	start, end, lsn := fold.Offsets{}, ends[topic], until()
	for partition, offset := range k.repair.Offsets {
		if now := end[int32(partition)]; now < offset {
			return fmt.Errorf("%w: partition %d ends at %d, before %d", errShrunk, partition, now, offset)
		}
	}
	for partition := range end {
		start[partition] = max(starts[topic][partition], k.read[partition])
		if start[partition] > k.read[partition] {
			// Retention has removed records unread, and one may show that a row exists. So earlier ones prove nothing.
			k.epochs[partition]++
			if k.repair.Offsets == nil {
				k.lost.partitions[partition] = true
			} else if !k.old(partition, start[partition]-1) {
				k.blind = true
			}
		}
	}
	if k.repair.Offsets == nil {
		k.lost.count = k.source.keyPartitions(topic, int32(len(end)))
	}
	k.expiry.Continue(k.read, k.source.table.Replaced, starts[topic])
	if err := k.checkRoom(fold.Span(start, end)); err != nil {
		return err
	}
	k.progress.Total.Store(k.progress.Done.Load() + fold.Span(start, end))
	if k.authority.Asked && !k.source.NamesConnector() && k.source.copies == nil {
		if err := k.findCopies(ctx, from, starts[topic], end); err != nil {
			return err
		}
	}
	for _, part := range k.spans(start, end) {
		if err := k.addSpan(ctx, from, part, lsn); err != nil {
			return err
		}
	}
	if k.blind || k.lost.mayHideRows() { // a fresh record is gone, and its key may have an old one in another partition
		for partition := range end {
			k.epochs[partition]++
		}
	}
	k.blind = false
	if err := k.rewind(); err != nil {
		return err
	}
	return k.applyLimit(ctx)
}

// addSpan folds in the records of a span. No record before it is needed any more.
func (k *keys) addSpan(ctx context.Context, from Topics, part span, until checkpoint.LSN) error {
	if k.allOwn {
		maps.Copy(k.read, part.start)
	}
	return from.Read(ctx, k.source.table.Topic, part.start, part.end, func(r *kgo.Record) error {
		if err := k.add(ctx, r, until); err != nil {
			return err
		}
		k.read[r.Partition] = r.Offset + 1
		return k.progress.Add(ctx, 1)
	})
}

// findCopies finds the records of an audit's keys that another producer has copied from the connector's. Such a record
// has the position of its original, whereas another connector has positions of its own.
func (k *keys) findCopies(ctx context.Context, from Topics, start, end fold.Offsets) error {
	s, copies := k.source, map[string]bool{}
	each := func(whose fold.Whose, visit func(r *kgo.Record, position []byte)) error {
		return from.Read(ctx, s.table.Topic, start, end, func(r *kgo.Record) error {
			writer, err := s.byProducer(ctx, r)
			if err != nil {
				return err
			}
			if writer == whose {
				visit(r, fold.Header(r, "position"))
			}
			return k.progress.Add(ctx, 1)
		})
	}
	err := each(fold.Unproven, func(r *kgo.Record, position []byte) {
		if k.only.Has(r) {
			copies[string(position)] = false
		}
	})
	if err == nil && len(copies) > 0 {
		err = each(fold.Own, func(_ *kgo.Record, position []byte) {
			if _, suspect := copies[string(position)]; suspect {
				copies[string(position)] = true
			}
		})
	}
	if err == nil {
		s.copies = copies
	}
	return err
}

var errShrunk = errors.New("the topic has lost records")
