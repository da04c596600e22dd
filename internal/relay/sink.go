package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
)

// kafkaSink is the loop's sink in production.
type kafkaSink struct {
	producer *kafka.Producer
	sizer    *batchSizer
	timeline *timelineProbe // nil unless the source is a standby

	conn      *replication.Conn // belongs to the loop's goroutine
	slot      string
	walsender uint32 // PID
}

// sourceError marks a delivery error that comes from PostgreSQL.
type sourceError struct{ err error }

func (e *sourceError) Error() string { return e.err.Error() }
func (e *sourceError) Unwrap() error { return e.err }

// Deliver implements sink.
func (k *kafkaSink) Deliver(ctx context.Context, b *router.Batch, cp *checkpoint.Checkpoint) error {
	if k.timeline != nil {
		timeline, err := k.timeline.current(ctx)
		if err != nil {
			return &sourceError{err}
		}
		cp.Source.Timeline = timeline
	}
	began := time.Now()
	err := k.producer.Deliver(ctx, b, cp)
	if ctx.Err() == nil {
		k.sizer.observe(b.Bytes(), began, time.Now(), err)
		batch := spread{bytes: b.Bytes(), records: len(b.Prefix()), partitions: k.producer.Partitions()}
		k.sizer.observeSpread(batch, began, time.Now(), err)
		k.sizer.observeDistance(k.producer.RoundTrip(), time.Since(began))
	}
	return err
}

// Diagnose distinguishes a takeover from a transaction timeout. The broker reports both as fencing, but an instance
// that still holds the slot was not taken over.
func (k *kafkaSink) Diagnose(ctx context.Context, err error) error {
	if fromSource, ok := errors.AsType[*sourceError](err); ok {
		return fromSource.err
	}
	if errors.Is(err, kafka.ErrFenced) && k.holdsSlot(ctx) {
		err = explainLostEpoch(err)
	}
	if kafka.TopicDenied(err) {
		return fmt.Errorf("%w: %w", errTopicDenied, err)
	}
	return onKafka(err)
}

// explainLostEpoch names why the broker has ended an epoch. It does not wrap err, which would match ErrFenced.
func explainLostEpoch(err error) error {
	cause := "transaction aborted by Kafka after kafka.transaction-timeout: "
	if kafka.TransactionalIDExpired(err) {
		cause = "the idle transactional id has expired (transactional.id.expiration.ms); nothing is lost: "
	}
	return errors.New(cause + err.Error())
}

func (k *kafkaSink) holdsSlot(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
	defer cancel()
	slot, found, err := replication.ReadSlot(ctx, k.conn, k.slot)
	return err == nil && found && uint32(slot.ActivePID) == k.walsender
}

// NeedsDelivery implements sink.
func (k *kafkaSink) NeedsDelivery() bool { return k.producer.NeedsDelivery() }

// WaitVisible implements sink.
func (k *kafkaSink) WaitVisible(ctx context.Context) error { return k.producer.WaitVisible(ctx) }
