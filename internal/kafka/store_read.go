package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// fetchBytes limits one fetch response. Brokers always return at least one batch, so a larger state record is still
// read.
const fetchBytes = 1 << 20

// Isolation levels of the Kafka protocol.
const (
	readUncommitted int8 = 0
	readCommitted   int8 = 1
)

// Special timestamps for ListOffsets.
const (
	latest   int64 = -1 // the last stable offset for readCommitted, else the high watermark
	earliest int64 = -2
)

// bound is an offset that ListOffsets reports.
type bound int

const (
	logStart  bound = iota
	logEnd          // the high watermark
	stableEnd       // the last stable offset
)

// span is the offset range of the log at one point in time.
type span struct {
	start int64 // log start offset
	end   int64 // everything below it is stable
}

// committedSpan returns the log's offset range up to its first open transaction.
func (s *Store) committedSpan(ctx context.Context) (span, error) {
	at, err := s.offsets(ctx, logStart, stableEnd)
	return span{start: at[logStart], end: at[stableEnd]}, err
}

// stableSpan returns the log's offset range once no transaction is open within it.
//
// It reads the end offset first and then waits for it, so a busy foreign producer cannot extend the wait. It uses
// ListOffsets, not the watermark of a fetch. A new leader answers ListOffsets only once it knows the committed end
// (KIP-207), so no committed record is missed.
func (s *Store) stableSpan(ctx context.Context) (span, error) {
	at, err := s.offsets(ctx, logStart, logEnd, stableEnd)
	sp := span{start: at[logStart], end: at[logEnd]}
	for deadline := time.Now().Add(s.o.StableTimeout); err == nil && at[stableEnd] < sp.end; {
		if time.Now().After(deadline) {
			return sp, fmt.Errorf("%w: %s is stable up to offset %d and ends at %d after %s (find it with "+
				"kafka-transactions.sh find-hanging, and stop the other producer)",
				ErrOpenTransaction, s.o.Topic, at[stableEnd], sp.end, s.o.StableTimeout)
		}
		if err = connect.Sleep(ctx, pollInterval); err == nil {
			at[stableEnd], err = s.offset(ctx, stableEnd)
		}
	}
	return sp, err
}

func (s *Store) offset(ctx context.Context, b bound) (int64, error) {
	at, err := s.offsets(ctx, b)
	return at[b], err
}

// offsets returns bounds of partition 0. Their requests share one round trip, in any order.
func (s *Store) offsets(ctx context.Context, bounds ...bound) (at [stableEnd + 1]int64, err error) {
	err = s.withLeader(ctx, func(ctx context.Context) error {
		var requests errgroup.Group
		for _, b := range bounds {
			requests.Go(func() (err error) {
				at[b], err = s.listOffset(ctx, b)
				return err
			})
		}
		return requests.Wait()
	})
	if err != nil {
		return at, fmt.Errorf("list offsets of checkpoint topic %s: %w", s.o.Topic, err)
	}
	return at, nil
}

func (s *Store) listOffset(ctx context.Context, b bound) (int64, error) {
	rp, req := kmsg.NewListOffsetsRequestTopicPartition(), kmsg.NewPtrListOffsetsRequest()
	rp.Timestamp, rp.CurrentLeaderEpoch = latest, s.epoch
	switch b {
	case logStart:
		rp.Timestamp = earliest
	case stableEnd:
		req.IsolationLevel = readCommitted
	}
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: s.o.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{rp}}}
	answer, err := requestAtLeader(ctx, s.cl, s.leader, req)
	if err != nil {
		return 0, err
	}
	resp := answer.(*kmsg.ListOffsetsResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, fmt.Errorf("expected one topic with one partition in the response, got %d topics", len(resp.Topics))
	}
	p := &resp.Topics[0].Partitions[0]
	return p.Offset, kerr.ErrorForCode(p.ErrorCode)
}

// withLeader calls request once the partition's leader is known. After a retriable error, it looks up the leader again
// and retries.
func (s *Store) withLeader(ctx context.Context, request func(context.Context) error) error {
	deadline := time.Now().Add(leaderTimeout)
	for {
		err := s.withLeaderOnce(ctx, request)
		if err == nil {
			return nil
		}
		if throttled, ok := errors.AsType[throttledFetch](err); ok {
			deadline = time.Now().Add(throttled.pause + leaderTimeout)
		} else if throttledSince(s.cl, time.Now()) {
			deadline = time.Now().Add(leaderTimeout)
		}
		// Treat a timeout as a lost leader.
		again := kerr.IsRetriable(err) || errors.Is(err, context.DeadlineExceeded)
		if !again || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
		s.leader = -1
		if err := connect.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
}

func (s *Store) withLeaderOnce(ctx context.Context, request func(context.Context) error) error {
	if s.leader < 0 {
		if _, err := s.awaitLeader(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	return request(ctx)
}

// scan calls fn for each record in [from, to), in order, until fn returns false or an error. readCommitted skips
// aborted records. If control is true, transaction markers are included. to must not exceed the last stable offset.
func (s *Store) scan(
	ctx context.Context, from, to int64, isolation int8, control bool, fn func(*kgo.Record) (more bool, err error),
) error {
	deadline := time.Now().Add(leaderTimeout)
	for from < to {
		fp, next, err := s.fetch(ctx, from, isolation, control)
		if err != nil {
			return fmt.Errorf("read checkpoint topic %s at offset %d: %w", s.o.Topic, from, err)
		}
		for _, r := range fp.Records {
			if r.Offset >= to {
				return nil
			}
			if more, err := fn(r); err != nil || !more {
				return err
			}
		}
		if next > from {
			from, deadline = next, time.Now().Add(leaderTimeout)
			continue
		}
		// No records below the listed end: a new leader does not know its high watermark yet.
		if time.Now().After(deadline) {
			return fmt.Errorf("read checkpoint topic %s: "+
				"no records at offset %d after %s, but the log ends at %d (check the brokers)",
				s.o.Topic, from, leaderTimeout, to)
		}
		if err := connect.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// fetch reads records starting at offset and returns the next offset. It sends the request directly, because a
// consumer would need a client per range and would prefetch beyond it.
func (s *Store) fetch(
	ctx context.Context, offset int64, isolation int8, control bool,
) (fp kgo.FetchPartition, next int64, err error) {
	f := partitionFetch{
		topic: s.o.Topic, offset: offset, bytes: fetchBytes, wait: pollInterval, isolation: isolation, control: control,
	}
	err = s.withLeader(ctx, func(ctx context.Context) error {
		resp, err := requestAtLeader(ctx, s.cl, s.leader, f.request(s.id, s.epoch))
		if err != nil {
			return err
		}
		var size int
		fp, next, size = f.parse(resp, s.decompressor)
		s.stats.fetches++
		s.stats.bytes += size
		return fp.Err
	})
	return fp, next, err
}
