package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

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

// span is the offset range of the log at one point in time.
type span struct {
	start int64 // log start offset
	end   int64 // everything below it is stable
}

// committedSpan returns the log's offset range up to its first open transaction.
func (s *Store) committedSpan(ctx context.Context) (sp span, err error) {
	if sp.start, err = s.offset(ctx, earliest, readUncommitted); err == nil {
		sp.end, err = s.offset(ctx, latest, readCommitted)
	}
	return sp, err
}

// stableSpan returns the log's offset range once no transaction is open within it.
//
// It reads the end offset first and then waits for it, so a busy foreign producer cannot extend the wait. It uses
// ListOffsets, not the watermark of a fetch. A new leader answers ListOffsets only once it knows the committed end
// (KIP-207), so no committed record is missed.
func (s *Store) stableSpan(ctx context.Context) (span, error) {
	var sp span
	var err error
	if sp.start, err = s.offset(ctx, earliest, readUncommitted); err != nil {
		return sp, err
	}
	if sp.end, err = s.offset(ctx, latest, readUncommitted); err != nil {
		return sp, err
	}
	deadline := time.Now().Add(s.o.StableTimeout)
	for {
		stable, err := s.offset(ctx, latest, readCommitted)
		if err != nil {
			return sp, err
		}
		if stable >= sp.end {
			return sp, nil
		}
		if time.Now().After(deadline) {
			return sp, fmt.Errorf("%w: %s is stable up to offset %d and ends at %d after %s (find it with "+
				"kafka-transactions.sh find-hanging, and stop the other producer)",
				ErrOpenTransaction, s.o.Topic, stable, sp.end, s.o.StableTimeout)
		}
		if err := connect.Sleep(ctx, pollInterval); err != nil {
			return sp, err
		}
	}
}

// offset returns the start or end offset of partition 0.
func (s *Store) offset(ctx context.Context, timestamp int64, isolation int8) (offset int64, err error) {
	request := func() kmsg.Request {
		rp := kmsg.NewListOffsetsRequestTopicPartition()
		rp.Timestamp, rp.CurrentLeaderEpoch = timestamp, s.epoch
		rt := kmsg.ListOffsetsRequestTopic{Topic: s.o.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{rp}}
		req := kmsg.NewPtrListOffsetsRequest()
		req.IsolationLevel = isolation
		req.Topics = append(req.Topics, rt)
		return req
	}
	err = s.requestLeader(ctx, request, func(kresp kmsg.Response) error {
		resp := kresp.(*kmsg.ListOffsetsResponse)
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return fmt.Errorf("expected one topic with one partition in the response, got %d topics", len(resp.Topics))
		}
		p := &resp.Topics[0].Partitions[0]
		offset = p.Offset
		return kerr.ErrorForCode(p.ErrorCode)
	})
	if err != nil {
		return 0, fmt.Errorf("list offsets of checkpoint topic %s: %w", s.o.Topic, err)
	}
	return offset, nil
}

// requestLeader sends a request to the partition leader and passes the response to read. After a retriable error
// from either, it looks up the leader again and retries.
func (s *Store) requestLeader(ctx context.Context, request func() kmsg.Request, read func(kmsg.Response) error) error {
	deadline := time.Now().Add(leaderTimeout)
	for {
		err := s.requestLeaderOnce(ctx, request, read)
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

func (s *Store) requestLeaderOnce(
	ctx context.Context, request func() kmsg.Request, read func(kmsg.Response) error,
) error {
	if s.leader < 0 {
		if _, err := s.awaitLeader(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	resp, err := requestAtLeader(ctx, s.cl, s.leader, request())
	if err != nil {
		return err
	}
	return read(resp)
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
	err = s.requestLeader(ctx, func() kmsg.Request { return f.request(s.id, s.epoch) }, func(resp kmsg.Response) error {
		var size int
		fp, next, size = f.parse(resp, s.decompressor)
		s.stats.fetches++
		s.stats.bytes += size
		return fp.Err
	})
	return fp, next, err
}
