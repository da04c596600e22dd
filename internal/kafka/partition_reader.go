package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	// readWait is how long a broker waits for new records.
	readWait = 100 * time.Millisecond
	// readTimeout bounds one request, after which the leader is looked up again.
	readTimeout = 15 * time.Second
	// stallTimeout bounds the time without progress: longer than a transaction may stay
	// open with kafka.transaction-timeout's default.
	stallTimeout = 3 * time.Minute
	// throttledBytes is the size to which fetches shrink under a quota.
	throttledBytes = 256 << 10
)

// PartitionReader reads a partition like a read_committed consumer, up to a known offset. It sends fetch requests
// itself, because a consumer does not report reaching the end if the last entries are transaction markers or aborted
// records.
type PartitionReader struct {
	// OnWait, if not nil, is called with the time that each fetch has waited for the broker.
	OnWait func(time.Duration)

	cl           *kgo.Client
	bytes        int32
	isolation    int8
	control      bool // keep transaction markers
	topic        string
	id           [16]byte
	partition    int32
	leader       int32 // -1: not known
	decompressor kgo.Decompressor
	lookedUp     bool // findLeader has run
}

// NewPartitionReader returns a reader whose fetch responses are limited to bytes.
func NewPartitionReader(cl *kgo.Client, topic string, partition, bytes int32) *PartitionReader {
	return &PartitionReader{
		cl: cl, bytes: bytes, topic: topic, partition: partition, leader: -1, decompressor: kgo.DefaultDecompressor(),
		isolation: readCommitted,
	}
}

// Read passes the committed records with offsets in [from, to) to handle, in order.
func (f *PartitionReader) Read(ctx context.Context, from, to int64, handle func([]*kgo.Record) error) error {
	progress := time.Now()
	for from < to {
		fp, next, err := f.fetch(ctx, from)
		throttled, isThrottled := errors.AsType[throttledFetch](err)
		switch {
		case isThrottled:
			// The broker answers only a fetch that fits into what others have left of the quota.
			f.bytes = max(f.bytes/2, min(f.bytes, throttledBytes))
			if err := connect.Sleep(ctx, throttled.pause); err != nil {
				return err
			}
			progress = time.Now()
			continue
		case err == nil:
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case kerr.IsRetriable(err), errors.Is(err, context.DeadlineExceeded):
			f.leader = -1
		default:
			return fmt.Errorf("read partition %d of topic %s at offset %d: %w", f.partition, f.topic, from, err)
		}
		if err == nil && next > from {
			beyond := func(r *kgo.Record) bool { return r.Offset >= to }
			if err := handle(slices.DeleteFunc(fp.Records, beyond)); err != nil {
				return err
			}
			from, progress = next, time.Now()
			continue
		}
		if time.Since(progress) > stallTimeout {
			if err == nil {
				err = errors.New("a transaction is open in this partition (find it with kafka-transactions.sh " +
					"find-hanging)")
			}
			return fmt.Errorf("read partition %d of topic %s: no progress at offset %d of %d for %s: %w", f.partition,
				f.topic, from, to, stallTimeout, err)
		}
		if err := connect.Sleep(ctx, readWait); err != nil {
			return err
		}
	}
	return nil
}

func (f *PartitionReader) fetch(ctx context.Context, offset int64) (fp kgo.FetchPartition, next int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	if f.leader < 0 {
		if err := f.findLeader(ctx); err != nil {
			return fp, 0, err
		}
	}
	one := partitionFetch{
		topic: f.topic, partition: f.partition, offset: offset, bytes: f.bytes, wait: readWait, isolation: f.isolation,
		control: f.control,
	}
	sent := time.Now()
	resp, err := requestAtLeader(ctx, f.cl, f.leader, one.request(f.id, anyEpoch))
	if f.OnWait != nil {
		f.OnWait(time.Since(sent))
	}
	if err != nil {
		return fp, 0, err
	}
	fp, next, _ = one.parse(resp, f.decompressor)
	return fp, next, fp.Err
}

// requestAtLeader returns a retriable error if the broker has left the cluster, so that the caller looks for the new
// leader. The client's error for that is neither retriable nor exported.
func requestAtLeader(ctx context.Context, cl *kgo.Client, leader int32, req kmsg.Request) (kmsg.Response, error) {
	resp, err := cl.Broker(int(leader)).RetriableRequest(ctx, req)
	if !transient(err) {
		return resp, err
	}
	if list := reloadBrokers(ctx, cl); list != nil && list[leader] == "" {
		return nil, fmt.Errorf("broker %d: %w: %w", leader, kerr.LeaderNotAvailable, err)
	}
	return nil, err
}

// partitionFetch is one fetch of one partition.
type partitionFetch struct {
	topic     string
	partition int32
	offset    int64
	bytes     int32
	wait      time.Duration
	isolation int8
	control   bool // keep transaction markers
}

// anyEpoch is the leader epoch of a request that any leader may answer.
const anyEpoch = -1

// request sets both topic name and id. The protocol version determines which is sent.
func (f partitionFetch) request(topicID [16]byte, leaderEpoch int32) *kmsg.FetchRequest {
	rp := kmsg.NewFetchRequestTopicPartition()
	rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = f.partition, f.offset, f.bytes
	rp.CurrentLeaderEpoch = leaderEpoch
	rt := kmsg.NewFetchRequestTopic()
	rt.Topic, rt.TopicID = f.topic, topicID
	rt.Partitions = append(rt.Partitions, rp)
	req := kmsg.NewPtrFetchRequest()
	// Use only the partition's limit. kfake omits the aborted transactions if the request's limit truncates the
	// response.
	req.MinBytes, req.MaxBytes, req.MaxWaitMillis = 1, math.MaxInt32, int32(f.wait/time.Millisecond)
	req.IsolationLevel = f.isolation
	req.SessionEpoch = -1 // no fetch session
	req.Topics = append(req.Topics, rt)
	return req
}

// parse returns the records of a response, the next offset and the bytes fetched. Any error is in fp.Err.
func (f partitionFetch) parse(r kmsg.Response, d kgo.Decompressor) (fp kgo.FetchPartition, next int64, size int) {
	resp := r.(*kmsg.FetchResponse)
	if fp.Err = kerr.ErrorForCode(resp.ErrorCode); fp.Err != nil {
		return fp, 0, 0
	}
	if len(resp.Topics) == 0 && resp.ThrottleMillis > 0 {
		fp.Err = throttledFetch{time.Duration(resp.ThrottleMillis) * time.Millisecond}
		return fp, 0, 0
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		fp.Err = fmt.Errorf("fetch response has %d topics, want one topic with one partition", len(resp.Topics))
		return fp, 0, 0
	}
	opts := kgo.ProcessFetchPartitionOpts{
		KeepControlRecords: f.control, Offset: f.offset, Topic: f.topic, Partition: f.partition,
	}
	if f.isolation == readCommitted {
		opts.IsolationLevel = kgo.ReadCommitted()
	}
	p := &resp.Topics[0].Partitions[0]
	fp, next = kgo.ProcessFetchPartition(opts, p, d, nil)
	return fp, next, len(p.RecordBatches)
}

func (f *PartitionReader) findLeader(ctx context.Context) error {
	// The caller has just listed the offsets, so the first lookup needs no request. A later one follows an error.
	maxAge := time.Second
	if f.lookedUp {
		maxAge = time.Nanosecond
	}
	f.lookedUp = true
	resp, err := f.cl.RequestCachedMetadata(ctx, metadataRequest(f.topic), maxAge)
	if err != nil {
		return err
	}
	for i := range resp.Topics {
		topic := &resp.Topics[i]
		if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
			return err
		}
		for _, p := range topic.Partitions {
			if p.Partition == f.partition && p.Leader >= 0 {
				f.leader, f.id = p.Leader, topic.TopicID
				return nil
			}
		}
	}
	return kerr.LeaderNotAvailable
}
