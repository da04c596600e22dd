package kafka

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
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

// WriteSlotCreation durably records that a slot was just created. Like a request, the record is not transactional
// and does not imply a delivery.
func (s *Store) WriteSlotCreation(ctx context.Context, b *checkpoint.SlotCreation) error {
	rec := &kgo.Record{Topic: s.o.Topic, Key: []byte(checkpoint.KeySlot), Value: checkpoint.EncodeSlotCreation(nil, b)}
	if err := Produce(ctx, s.cl, rec); err != nil {
		return fmt.Errorf("write slot creation record to checkpoint topic %s: %w", s.o.Topic, err)
	}
	return nil
}

// LoadSlotCreation returns the newest slot creation record, or nil. These records precede the first checkpoint, so
// it reads from the start of the log.
func (s *Store) LoadSlotCreation(ctx context.Context) (b *checkpoint.SlotCreation, err error) {
	sp, err := s.committedSpan(ctx)
	if err != nil {
		return nil, err
	}
	err = s.scan(ctx, sp.start, sp.end, readCommitted, false, func(r *kgo.Record) (bool, error) {
		if string(r.Key) != checkpoint.KeySlot {
			return string(r.Key) != checkpoint.KeyPosition, nil
		}
		if b, err = checkpoint.DecodeSlotCreation(r.Value); err != nil {
			return false, fmt.Errorf("offset %d of checkpoint topic %s: %w", r.Offset, s.o.Topic, err)
		}
		return true, nil
	})
	return b, err
}

const keyMappings = "outboxes"

// WriteMappings durably stores the outbox mappings of a connector that polls, and so has no checkpoint.
func (s *Store) WriteMappings(ctx context.Context, b *checkpoint.Bindings) error {
	value, err := json.Marshal(b.Outboxes)
	if err == nil {
		err = Produce(ctx, s.cl, &kgo.Record{Topic: s.o.Topic, Key: []byte(keyMappings), Value: value})
	}
	if err != nil {
		return fmt.Errorf("write the outbox mappings to checkpoint topic %s: %w", s.o.Topic, err)
	}
	return nil
}

// Produce writes a record, unless ctx ends first. ProduceSync would keep waiting once the request is sent.
func Produce(ctx context.Context, cl *kgo.Client, r *kgo.Record) error {
	done := make(chan error, 1)
	cl.Produce(ctx, r, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// LoadMappings returns bindings with the newest outbox mappings, from WriteMappings or from a checkpoint, or nil.
func (s *Store) LoadMappings(ctx context.Context) (*checkpoint.Bindings, error) {
	if exists, err := s.Exists(ctx); err != nil || !exists {
		return nil, err
	}
	sp, err := s.committedSpan(ctx)
	if err != nil {
		return nil, err
	}
	position, err := s.lastBefore(ctx, sp.start, sp.end, checkpoint.KeyPosition)
	if err != nil {
		return nil, err
	}
	if position != nil {
		sp.start = position.Offset
	}
	r, err := s.lastBefore(ctx, sp.start, sp.end, keyMappings)
	if err != nil {
		return nil, err
	}
	if r == nil || r.Value == nil {
		cp, _, err := s.Peek(ctx)
		return cp.Bindings, err
	}
	var b checkpoint.Bindings
	if err := json.Unmarshal(r.Value, &b.Outboxes); err != nil {
		return nil, fmt.Errorf("read the record with the key %s in checkpoint topic %s: %w; remove it with a record "+
			"that has this key and a null value", keyMappings, s.o.Topic, err)
	}
	return &b, nil
}
