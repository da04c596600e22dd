package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// String names the partition in a message.
func (tp topicPartition) String() string {
	return fmt.Sprintf("partition %d of topic %s", tp.partition, tp.topic)
}

func byTopic(partitions []topicPartition) map[string][]int32 {
	topics := map[string][]int32{}
	for _, tp := range partitions {
		topics[tp.topic] = append(topics[tp.topic], tp.partition)
	}
	return topics
}

// leadership is a partition's leader as one coordinator sees it. While it stays the same, that coordinator has had no
// reason to drop a marker.
type leadership struct{ node, epoch, coordinator int32 }

// leaders asks the leaders of partitions what their logs show. It sends one request to each broker. Requests carry the
// leader epoch if they can, so that a deposed leader does not answer (KIP-320).
type leaders struct {
	cl          *kgo.Client
	coordinator *coordinator
	// known is what the coordinator saw at the last refresh. That may be days ago, so a search refreshes it first.
	known map[topicPartition]leadership
	// readDenied is when Read on a topic was last denied. Brokers log each denial, so not every delivery asks again.
	readDenied map[string]time.Time
}

// refresh reads the leaders of these topics from the coordinator. It returns the error of each topic that has one.
func (l *leaders) refresh(ctx context.Context, topics []string) (failed map[string]error, err error) {
	failed = map[string]error{}
	for chunk := range slices.Chunk(topics, topicsPerRequest) {
		var resp kmsg.Response
		err := l.coordinator.retry(ctx, func(b *kgo.Broker) (err error) {
			resp, err = b.Request(ctx, metadataRequest(chunk...))
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("look up the leaders of topic %s: %w", listTopics(chunk), err)
		}
		for _, t := range resp.(*kmsg.MetadataResponse).Topics {
			if t.Topic == nil {
				return nil, errors.New("look up topics: the broker returned a topic without a name")
			}
			if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
				failed[*t.Topic] = err
			}
			for _, p := range t.Partitions {
				l.known[topicPartition{*t.Topic, p.Partition}] = leadership{p.Leader, p.LeaderEpoch, l.coordinator.node}
			}
			for tp := (topicPartition{*t.Topic, int32(len(t.Partitions))}); l.has(tp); tp.partition++ {
				delete(l.known, tp)
			}
		}
	}
	return failed, nil
}

func (l *leaders) has(tp topicPartition) bool {
	_, ok := l.known[tp]
	return ok
}

func (l *leaders) isLed(tp topicPartition) bool { return l.has(tp) && l.known[tp].node >= 0 }

// locator returns a partition's leader, or -1 if it has none.
type locator func(topicPartition) (node, epoch int32)

// refreshed is the locator of a search.
func (l *leaders) refreshed(tp topicPartition) (node, epoch int32) {
	if at, ok := l.known[tp]; ok {
		return at.node, at.epoch
	}
	return -1, anyEpoch
}

// ask sends one request to each leader at once, and passes the responses to read, one at a time. It asks all that it
// can, and returns the first error.
func (l *leaders) ask(
	ctx context.Context, locate locator, partitions []topicPartition,
	request func(map[string][]int32) kmsg.Request, read func(kmsg.Response) error,
) (first error) {
	byNode := map[int32][]topicPartition{}
	for _, tp := range partitions {
		if node, _ := locate(tp); node >= 0 {
			byNode[node] = append(byNode[node], tp)
		} else if first == nil {
			first = fmt.Errorf("%s: %w", tp, kerr.LeaderNotAvailable)
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, own := range byNode {
		wg.Go(func() {
			resp, err := l.cl.Broker(int(node)).Request(ctx, request(byTopic(own)))
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				l.cl.ForceMetadataRefresh() // the broker may have a new address
				first = cmp.Or(first, fmt.Errorf("broker %d, the leader of %s: %w", node, own[0], err))
				return
			}
			first = cmp.Or(first, read(resp))
		})
	}
	wg.Wait()
	return first
}

// offsets returns the last stable offsets for readCommitted, and otherwise the high watermarks. After an error, some
// are missing. It needs only the ACL Describe.
func (l *leaders) offsets(
	ctx context.Context, locate locator, partitions []topicPartition, isolation int8,
) (map[topicPartition]int64, error) {
	offsets := make(map[topicPartition]int64, len(partitions))
	request := func(topics map[string][]int32) kmsg.Request {
		req := kmsg.NewPtrListOffsetsRequest()
		req.IsolationLevel, req.TimeoutMillis = isolation, 0 // the timeout is for tiered storage
		for topic, list := range topics {
			t := kmsg.ListOffsetsRequestTopic{Topic: topic}
			for _, partition := range list {
				p := kmsg.NewListOffsetsRequestTopicPartition()
				p.Partition, p.Timestamp = partition, latest
				_, p.CurrentLeaderEpoch = locate(topicPartition{topic, partition})
				t.Partitions = append(t.Partitions, p)
			}
			req.Topics = append(req.Topics, t)
		}
		return req
	}
	err := l.ask(ctx, locate, partitions, request, func(resp kmsg.Response) (first error) {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				tp := topicPartition{t.Topic, p.Partition}
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					first = cmp.Or(first, fmt.Errorf("%s: %w", tp, err))
				} else if p.Offset >= 0 {
					offsets[tp] = p.Offset
				}
			}
		}
		return first
	})
	if err == nil && len(offsets) < len(partitions) {
		err = fmt.Errorf("the brokers have listed the offsets of %d of %d partitions", len(offsets), len(partitions))
	}
	return offsets, err
}

// activeProducer is a producer's state in one partition.
type activeProducer = kmsg.DescribeProducersResponseTopicPartitionActiveProducer

// openProducers returns the producers that have an open transaction in each partition. A partition is missing if its
// topic may not be read, or the brokers lack the request.
func (l *leaders) openProducers(
	ctx context.Context, partitions []topicPartition,
) (map[topicPartition][]activeProducer, error) {
	open := map[topicPartition][]activeProducer{}
	if !l.coordinator.offered.HasKey(kmsg.DescribeProducers.Int16()) {
		return open, nil
	}
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(tp topicPartition) bool {
		return time.Since(l.readDenied[tp.topic]) < time.Minute
	})
	request := func(topics map[string][]int32) kmsg.Request {
		req := kmsg.NewPtrDescribeProducersRequest()
		for topic, list := range topics {
			req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: list})
		}
		return req
	}
	ended := func(p activeProducer) bool { return p.CurrentTxnStartOffset < 0 }
	err := l.ask(ctx, l.refreshed, partitions, request, func(resp kmsg.Response) error {
		for _, t := range resp.(*kmsg.DescribeProducersResponse).Topics {
			for _, p := range t.Partitions {
				tp := topicPartition{t.Topic, p.Partition}
				switch err := kerr.ErrorForCode(p.ErrorCode); {
				case err == nil:
					open[tp] = slices.DeleteFunc(p.ActiveProducers, ended)
				case TopicDenied(err):
					l.readDenied[t.Topic] = time.Now()
				case !notOffered(err):
					return fmt.Errorf("describe the producers of %s: %w", tp, err)
				}
			}
		}
		return nil
	})
	return open, err
}

// writeMarker ends a producer's transaction in one partition without its coordinator. It needs an ACL on the cluster.
func (l *leaders) writeMarker(ctx context.Context, tp topicPartition, p *activeProducer, o outcome) error {
	request := func(map[string][]int32) kmsg.Request {
		m := kmsg.NewWriteTxnMarkersRequestMarker()
		m.ProducerID, m.ProducerEpoch, m.Committed = p.ProducerID, int16(p.ProducerEpoch), o == committed
		m.CoordinatorEpoch = max(p.CoordinatorEpoch, 0)
		m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: tp.topic, Partitions: []int32{tp.partition}}}
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		req.Markers = append(req.Markers, m)
		return req
	}
	return l.ask(ctx, l.refreshed, []topicPartition{tp}, request, func(resp kmsg.Response) (first error) {
		for _, m := range resp.(*kmsg.WriteTxnMarkersResponse).Markers {
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					first = cmp.Or(first, kerr.ErrorForCode(p.ErrorCode))
				}
			}
		}
		return first
	})
}

// firstOpen returns the record at offset, although it is not committed. It returns nil if retention has removed it.
func (l *leaders) firstOpen(ctx context.Context, tp topicPartition, offset int64) (*kgo.Record, error) {
	reader := NewPartitionReader(l.cl, tp.topic, tp.partition, 1)
	reader.isolation = readUncommitted
	var first *kgo.Record
	err := reader.Read(ctx, offset, offset+1, func(records []*kgo.Record) error {
		if len(records) > 0 {
			first = records[0]
		}
		return nil
	})
	if errors.Is(err, kerr.OffsetOutOfRange) {
		return nil, nil
	}
	return first, err
}

func keys[K comparable, V any](m map[K]V) []K {
	return slices.AppendSeq(make([]K, 0, len(m)), maps.Keys(m))
}
