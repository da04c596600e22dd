package kafka

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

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
