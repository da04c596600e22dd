package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// Limits for the backward search for requests: records in total, and offsets per step. It runs once, after an
// upgrade from a release without requests.
const (
	lookBack     = 2_000
	lookBackStep = 1 << 9
)

// Request durably writes a request to the topic and returns its offset. The record is not transactional, so it
// neither needs nor disturbs a running connector. The client must be idempotent and wait for all in-sync replicas,
// as that of NewAdminClient does.
//
// After an error the request may have been written. Retrying with the same ID is safe until a connector has
// accepted the request.
func (s *Store) Request(ctx context.Context, r checkpoint.Request) (offset int64, err error) {
	if err := r.Check(); err != nil {
		return 0, fmt.Errorf("write request: %w", err)
	}
	rec := &kgo.Record{
		Topic: s.o.Topic, Key: []byte(checkpoint.RequestKey(r.ID)), Value: checkpoint.EncodeRequest(nil, &r),
	}
	if err := Produce(ctx, s.cl, rec); err != nil {
		return 0, fmt.Errorf("write request to checkpoint topic %s: "+
			"%w (the user needs the ACL Write on it, and before Kafka 2.8 IdempotentWrite on the cluster)",
			s.o.Topic, err)
	}
	return rec.Offset, nil
}

// Requests returns the committed requests starting at offset from, in order, and the next offset. An open
// transaction delays all requests written after it began. Deleted requests are skipped.
//
// from is 0 if the checkpoint was written by a release without requests. The log may be long then, so only the last
// 2,000 records are read. An older request, made before the upgrade, must be repeated.
//
// A request that cannot be decoded causes a *checkpoint.Refusal.
func (s *Store) Requests(ctx context.Context, from int64) (list []checkpoint.Request, next int64, err error) {
	for range 3 {
		// The log start offset can advance concurrently; see Load.
		if list, next, err = s.requests(ctx, from); !errors.Is(err, kerr.OffsetOutOfRange) {
			break
		}
	}
	return list, next, err
}

func (s *Store) requests(ctx context.Context, from int64) (list []checkpoint.Request, next int64, err error) {
	end, err := s.offset(ctx, stableEnd)
	if err != nil {
		return nil, from, err
	}
	if end <= from {
		return nil, from, nil
	}
	start, err := s.offset(ctx, logStart)
	if err != nil {
		return nil, from, err
	}
	var found []*kgo.Record
	if from > 0 {
		found, _, err = s.requestRecords(ctx, max(from, start), end)
	} else {
		found, err = s.lastRequestRecords(ctx, start, end)
	}
	if err != nil {
		return nil, from, err
	}
	if list, err = s.decodeRequests(found); err != nil {
		return nil, from, err
	}
	return list, end, nil
}

// requestRecords returns the request records in [from, to), and the total number of records.
func (s *Store) requestRecords(ctx context.Context, from, to int64) (found []*kgo.Record, all int, err error) {
	err = s.scan(ctx, from, to, readCommitted, false, func(r *kgo.Record) (bool, error) {
		all++
		if _, ok := checkpoint.RequestID(r.Key); ok {
			found = append(found, r)
		}
		return true, nil
	})
	return found, all, err
}

// lastRequestRecords returns the request records among the last lookBack records of [start, end).
func (s *Store) lastRequestRecords(ctx context.Context, start, end int64) (found []*kgo.Record, err error) {
	for read := 0; end > start && read < lookBack; {
		from := max(start, end-lookBackStep)
		part, n, err := s.requestRecords(ctx, from, end)
		if err != nil {
			return nil, err
		}
		found = append(part, found...)
		read, end = read+n, from
	}
	return found, nil
}

// decodeRequests reads the newest record of each request, in the order of the log.
func (s *Store) decodeRequests(found []*kgo.Record) ([]checkpoint.Request, error) {
	newest := make(map[string]int64, len(found))
	for _, r := range found {
		newest[string(r.Key)] = r.Offset
	}
	var list []checkpoint.Request
	for _, r := range found {
		if r.Value == nil || newest[string(r.Key)] != r.Offset {
			continue
		}
		id, _ := checkpoint.RequestID(r.Key)
		req, err := checkpoint.DecodeRequest(id, r.Value)
		if err != nil {
			return nil, &checkpoint.Refusal{
				What: fmt.Sprintf("the request at offset %d of checkpoint topic %s cannot be read",
					r.Offset, s.o.Topic),
				Risk: "the request would be ignored",
				Remedy: fmt.Sprintf("run the release that wrote it, or remove it with a record that has its key, "+
					"%s, and a null value", r.Key),
				Err: err,
			}
		}
		list = append(list, req)
	}
	return list, nil
}
