package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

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
