package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

const keySkips = "skips"

// WriteSkips durably stores the list of events that an operator has skipped. Like a request, the record is not
// transactional.
func (s *Store) WriteSkips(ctx context.Context, value []byte) error {
	rec := &kgo.Record{Topic: s.o.Topic, Key: []byte(keySkips), Value: value}
	if err := Produce(ctx, s.cl, rec); err != nil {
		return fmt.Errorf("write the skipped events to checkpoint topic %s: %w", s.o.Topic, err)
	}
	return nil
}

// LoadSkips returns the newest value of WriteSkips at or after the offset from, or nil, and the offset for the next
// call. It searches only the last 2,000 offsets, because a connector that waits writes little.
func (s *Store) LoadSkips(ctx context.Context, from int64) (value []byte, next int64, err error) {
	sp, err := s.committedSpan(ctx)
	if err != nil {
		return nil, from, err
	}
	r, err := s.lastBefore(ctx, max(from, sp.start, sp.end-lookBack), sp.end, keySkips)
	if err != nil {
		return nil, from, err
	}
	if r == nil {
		return nil, sp.end, nil
	}
	return r.Value, sp.end, nil
}
