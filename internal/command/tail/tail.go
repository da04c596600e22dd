package tail

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router/registry"
)

const (
	fetchBytes = 256 << 10
	fetchers   = 8 // partitions that are read concurrently
	// followOffsets limits what one round reads of a partition, and so the memory used behind a slow terminal.
	followOffsets = 2000
	pollInterval  = 200 * time.Millisecond
	topicInterval = 3 * time.Second // between searches for new topics
)

// ErrNoTopic means that a name in the Selection has no topic.
var ErrNoTopic = errors.New("no topic found")

// Options configures Run.
type Options struct {
	Selection
	Last   int
	Follow bool
	Print  func(*kgo.Record) error
	Notify func(message string) // for remarks that are not records

	Registry *registry.Client // nil without registry formats
	// TopicInterval, if not 0, replaces the default time between searches for new topics.
	TopicInterval time.Duration
	// KeepOffsets remembers a topic that leaves the checkpoint, so that a reset does not print its records again.
	KeepOffsets bool
}

type partition struct {
	topic string
	id    int32
}

// span is the range of offsets [from, to).
type span struct{ from, to int64 }

// Run prints the last records. With Follow it continues until ctx ends.
func Run(ctx context.Context, cl *kgo.Client, o Options) error {
	topics, unknown, err := o.topics(ctx, cl)
	if err != nil {
		return err
	}
	if names := strings.Join(unknown, ", "); names != "" && o.Follow {
		o.Notify("waiting for a topic for " + names)
	} else if names != "" {
		return fmt.Errorf("%w for %s: check the name (schema.table or a topic) and the ACL Describe, "+
			"or use -f to wait for the first record", ErrNoTopic, names)
	}
	spans, err := committed(ctx, cl, topics)
	if err != nil {
		return err
	}
	records, err := o.readLast(ctx, cl, spans, o.Last)
	if err != nil {
		return err
	}
	if len(records) == 0 && o.Last > 0 {
		o.Notify("no records yet; walrelay status shows what the connector is doing")
	}
	if err := o.print(ctx, records); err != nil || !o.Follow {
		return err
	}
	f := follower{cl: cl, selection: o.Selection, topics: topics, foundAt: time.Now(), read: spans}
	f.interval, f.keep = cmp.Or(o.TopicInterval, topicInterval), o.KeepOffsets
	var outage connect.Outage
	for ctx.Err() == nil {
		records, err := f.next(ctx)
		if err == nil {
			outage.End()
		} else if ctx.Err() == nil && outage.Fail(time.Now(), err.Error()) {
			o.Notify(err.Error() + "; retrying")
		}
		if err := o.print(ctx, records); err != nil {
			return err
		}
		if err != nil || !f.behind {
			_ = connect.Sleep(ctx, pollInterval) // the loop checks ctx
		}
	}
	return nil
}

func (o Options) decode(ctx context.Context, r *kgo.Record) error {
	if o.Registry == nil {
		return nil
	}
	decode := func() error { return o.Registry.Decode(ctx, r, true, true) }
	if !o.Follow {
		return decode()
	}
	return registry.Wait(ctx, func(err error) { o.Notify(err.Error() + "; retrying") }, decode)
}

func (o Options) print(ctx context.Context, records []*kgo.Record) error {
	for _, r := range records {
		if err := o.decode(ctx, r); err != nil {
			return err
		}
		if err := o.Print(r); err != nil {
			return fmt.Errorf("print record: %w", err)
		}
	}
	return nil
}

// follower reads records as they are committed.
type follower struct {
	cl        *kgo.Client
	selection Selection
	topics    []string
	foundAt   time.Time
	keep      bool               // see Options.KeepOffsets
	interval  time.Duration      // between searches for new topics
	read      map[partition]span // the last span read
	behind    bool               // a partition has more than that
}

// next returns the new records. After an error, the next call reads the same offsets again.
func (f *follower) next(ctx context.Context) ([]*kgo.Record, error) {
	if time.Since(f.foundAt) > f.interval {
		topics, _, err := f.selection.topics(ctx, f.cl)
		if err != nil {
			return nil, err
		}
		f.topics, f.foundAt = topics, time.Now()
	}
	spans, err := committed(ctx, f.cl, f.topics)
	if err != nil {
		return nil, err
	}
	f.behind = false
	for p, s := range spans {
		if at := f.read[p].to; at <= s.to { // otherwise the topic was created again
			s.from = max(s.from, at)
		}
		spans[p] = span{s.from, min(s.to, s.from+followOffsets)}
		f.behind = f.behind || spans[p].to < s.to
	}
	records, err := f.selection.readLast(ctx, f.cl, spans, followOffsets*len(spans))
	if err != nil {
		return nil, err
	}
	if f.keep && f.read != nil {
		maps.Copy(f.read, spans)
	} else {
		f.read = spans
	}
	return records, nil
}

// committed returns the offsets of each partition up to its first open transaction.
func committed(ctx context.Context, cl *kgo.Client, topics []string) (map[partition]span, error) {
	if len(topics) == 0 {
		return nil, nil // kadm would list all topics
	}
	adm := kadm.NewClient(cl)
	topics = slices.Compact(slices.Sorted(slices.Values(topics)))
	starts, startErr := adm.ListStartOffsets(ctx, topics...)
	ends, endErr := adm.ListCommittedOffsets(ctx, topics...)
	if err := cmp.Or(startErr, endErr, starts.Error(), ends.Error()); err != nil {
		return nil, fmt.Errorf("list offsets: %w", err)
	}
	spans := map[partition]span{}
	ends.Each(func(end kadm.ListedOffset) {
		spans[partition{end.Topic, end.Partition}] = span{starts[end.Topic][end.Partition].Offset, end.Offset}
	})
	return spans, nil
}

// readLast returns the last n selected records of all spans together.
func (s Selection) readLast(
	ctx context.Context, cl *kgo.Client, spans map[partition]span, n int,
) (all []*kgo.Record, err error) {
	order, newest := newestFirst(ctx, cl, spans, n)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fetchers)
	var mu sync.Mutex
	for _, p := range order {
		g.Go(func() error {
			mu.Lock()
			at, known := newest[p]
			tooOld := known && len(all) == n && !slices.ContainsFunc(all, func(r *kgo.Record) bool {
				return r.Timestamp.UnixMilli() <= at
			})
			mu.Unlock()
			if tooOld {
				return nil
			}
			r := kafka.NewPartitionReader(cl, p.topic, p.id, fetchBytes)
			records, err := readBackward(ctx, r, spans[p], n, s.omits)
			mu.Lock()
			defer mu.Unlock()
			all = last(Merge(all, records), n)
			return err
		})
	}
	err = g.Wait()
	return all, err
}

// newestFirst returns the partitions that have records. If that can save reads, it orders them by their greatest
// timestamp, which it also returns, in Unix milliseconds.
func newestFirst(
	ctx context.Context, cl *kgo.Client, spans map[partition]span, n int,
) (order []partition, newest map[partition]int64) {
	var topics []string
	for p, s := range spans {
		if s.to > s.from {
			order, topics = append(order, p), append(topics, p.topic)
		}
	}
	if len(order) <= max(n, fetchers) || n == 0 || !knowsMaxTimestamp(ctx, cl) {
		return order, nil
	}
	slices.Sort(topics)
	// A partition without an answer is read, and that reports any lasting error.
	listed, _ := kadm.NewClient(cl).ListMaxTimestampOffsets(ctx, slices.Compact(topics)...)
	newest = map[partition]int64{}
	listed.Each(func(o kadm.ListedOffset) {
		if o.Err == nil && o.Timestamp > 0 {
			newest[partition{o.Topic, o.Partition}] = o.Timestamp
		}
	})
	slices.SortFunc(order, func(a, b partition) int { return cmp.Compare(newest[b], newest[a]) })
	return order, newest
}

// knowsMaxTimestamp reports whether all brokers can list the greatest timestamps. Before Kafka 3.0, they would answer
// with the first record.
func knowsMaxTimestamp(ctx context.Context, cl *kgo.Client) bool {
	const listOffsetsVersion = 7
	brokers, err := kadm.NewClient(cl).ApiVersions(ctx)
	for _, b := range brokers {
		if version, _ := b.KeyMaxVersion(kmsg.ListOffsets.Int16()); version < listOffsetsVersion {
			return false
		}
	}
	return err == nil
}

// readBackward returns the last n records of s. Transaction markers, aborted records and compaction leave any number
// of offsets without a record, so it reads growing windows until it has enough.
func readBackward(
	ctx context.Context, r *kafka.PartitionReader, s span, n int, omit func(*kgo.Record) bool,
) (found []*kgo.Record, err error) {
	for size := 2 * min(int64(n), s.to); len(found) < n && s.to > s.from; size *= 4 {
		from := max(s.from, s.to-size)
		var window []*kgo.Record
		err := r.Read(ctx, from, s.to, func(records []*kgo.Record) error {
			window = last(append(window, slices.DeleteFunc(records, omit)...), n-len(found))
			return nil
		})
		if err != nil {
			return nil, err
		}
		found, s.to = append(window, found...), from
	}
	return found, nil
}

func last(records []*kgo.Record, n int) []*kgo.Record { return records[max(len(records)-n, 0):] }

// Merge interleaves two lists by time and position. Unlike a sort, it keeps the order of each if a clock jumped.
func Merge(a, b []*kgo.Record) (out []*kgo.Record) {
	for len(a) > 0 && len(b) > 0 {
		if cmp.Or(a[0].Timestamp.Compare(b[0].Timestamp), bytes.Compare(position(a[0]), position(b[0])),
			cmp.Compare(a[0].Topic, b[0].Topic), cmp.Compare(a[0].Partition, b[0].Partition)) > 0 {
			a, b = b, a
		}
		out, a = append(out, a[0]), a[1:]
	}
	return slices.Concat(out, a, b)
}

func position(r *kgo.Record) []byte {
	return fold.Header(r, "position")
}
