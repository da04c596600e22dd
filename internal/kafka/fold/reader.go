package fold

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/kafka"
)

const (
	// A fetch response is limited to a Reader's memory/fetchShare, clamped to minFetch and maxFetch, because the
	// decoded records are many times larger. A broker always sends at least one batch.
	fetchShare         = 256
	minFetch, maxFetch = 64 << 10, 1 << 20
	// fetchers is the number of partitions that are read concurrently.
	fetchers = 3
)

// Offsets maps a topic's partitions to offsets.
type Offsets map[int32]int64

// Reader reads topics like a read_committed consumer, up to known end offsets. It is safe for concurrent use.
type Reader struct {
	// OnWait is for kafka.PartitionReader. A Read of several partitions calls it concurrently.
	OnWait func(time.Duration)

	cl    *kgo.Client
	bytes int32 // limit of one fetch response
}

// NewReader returns a Reader for a fold that may use memory bytes.
func NewReader(cl *kgo.Client, memory int64) *Reader {
	return &Reader{cl: cl, bytes: int32(min(max(memory/fetchShare, minFetch), maxFetch))}
}

// List returns the start and end offsets of topics, including open transactions. It omits topics that do not exist.
func (t *Reader) List(ctx context.Context, topics ...string) (start, end map[string]Offsets, err error) {
	// kadm lists the partitions in the client's cache. This request refreshes it, so that no new partition is missed.
	refresh := kmsg.NewPtrMetadataRequest()
	for _, topic := range topics {
		refresh.Topics = append(refresh.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	if _, err := refresh.RequestWith(ctx, t.cl); err != nil {
		return nil, nil, fmt.Errorf("list partitions: %w", err)
	}
	admin := kadm.NewClient(t.cl)
	if start, err = offsetsOf(admin.ListStartOffsets(ctx, topics...)); err == nil {
		end, err = offsetsOf(admin.ListEndOffsets(ctx, topics...))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("list offsets: %w", err)
	}
	return start, end, nil
}

func offsetsOf(listed kadm.ListedOffsets, err error) (map[string]Offsets, error) {
	if err != nil {
		return nil, err
	}
	out := map[string]Offsets{}
	for topic, partitions := range listed {
		for partition, o := range partitions {
			if partition < 0 && errors.Is(o.Err, kerr.UnknownTopicOrPartition) {
				continue
			}
			if o.Err != nil {
				return nil, fmt.Errorf("topic %s: %w", topic, o.Err)
			}
			if out[topic] == nil {
				out[topic] = Offsets{}
			}
			out[topic][partition] = o.Offset
		}
	}
	return out, nil
}

// Read calls handle for each committed record from start up to end, in order within each partition. The calls are
// serialized.
func (t *Reader) Read(ctx context.Context, topic string, start, end Offsets, handle func(*kgo.Record) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fetchers)
	var mu sync.Mutex
	for partition, to := range end {
		g.Go(func() error {
			r := kafka.NewPartitionReader(t.cl, topic, partition, t.bytes)
			r.OnWait = t.OnWait
			return r.Read(ctx, start[partition], to, func(records []*kgo.Record) error {
				mu.Lock()
				defer mu.Unlock()
				for _, r := range records {
					HideStandIn(r)
					if err := handle(r); err != nil {
						return err
					}
				}
				return nil
			})
		})
	}
	return g.Wait()
}
