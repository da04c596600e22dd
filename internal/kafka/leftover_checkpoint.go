package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// searchForCommit looks for signs that the transaction that is open in the checkpoint topic has committed.
func (l *leftovers) searchForCommit(
	ctx context.Context, s *search, tp topicPartition, open producerEpoch,
) (slotConfirmed, visible answer, err error) {
	h, sp := s.history, s.suspects[tp]
	lsn, counts, err := h.readOpen(ctx, open.id, sp.producer.CurrentTxnStartOffset, sp.below)
	if err != nil {
		return notKnown, notKnown, fmt.Errorf("read the open checkpoint: %w", err)
	}
	switch confirmed := s.fence.Confirmed; {
	case h.record == nil: // the first checkpoint is at the slot's position, and has no records
		slotConfirmed = no
	case confirmed == 0:
	case confirmed <= h.cp.Position.LSN:
		slotConfirmed = no
	case confirmed <= lsn:
		return yes, notKnown, nil
	}
	visible, err = l.searchVisible(ctx, h, open, keys(counts))
	return slotConfirmed, visible, err
}

// readOpen returns the LSN of the uncommitted checkpoint in a range of offsets, and the topics that it lists.
func (h *history) readOpen(ctx context.Context, id, from, to int64) (checkpoint.LSN, map[string]int32, error) {
	var lsn checkpoint.LSN
	counts := map[string]int32{}
	maps.Copy(counts, h.cp.Partitions)
	err := h.store.scan(ctx, from, to, readUncommitted, false, func(r *kgo.Record) (_ bool, err error) {
		var c checkpoint.Checkpoint
		var delta checkpoint.Delta
		switch {
		case r.ProducerID != id:
		case string(r.Key) == checkpoint.KeyState:
			err = checkpoint.DecodeState(r.Value, &c)
		case string(r.Key) == checkpoint.KeyPosition:
			c, _, delta, err = checkpoint.DecodePosition(r.Value)
		}
		lsn = max(lsn, c.Position.LSN)
		maps.Copy(counts, c.Partitions)
		maps.Copy(counts, delta.Partitions)
		return true, err
	})
	return lsn, counts, err
}

// searchVisible reports whether a topic has a committed record of the open transaction.
func (l *leftovers) searchVisible(ctx context.Context, h *history, open producerEpoch, topics []string) (answer, error) {
	since := time.UnixMilli(0)
	if h.record != nil {
		since = h.record.Timestamp.Add(-clockSkew)
	}
	visible := no
	err := readSince(ctx, l.cl, topics, since, func(r *kgo.Record, _ int) bool {
		if visible == yes || open != epochOf(r) {
			return visible != yes
		}
		switch h.place(h.boundary, open, r) {
		case placePast:
			visible = yes
		case placeUnknown:
			visible = notKnown
		}
		return true
	})
	switch {
	case visible == yes:
		return yes, nil
	case TopicDenied(err):
		return notKnown, nil
	case err != nil, visible == notKnown:
		return notKnown, err
	}
	return l.verifyNoneHidden(ctx, open.id, topics)
}

// clockSkew is how far the clock of the instance that wrote the open transaction may be behind that of the last one.
const clockSkew = 5 * time.Second

// verifyNoneHidden returns no, unless another producer's open transaction may hide committed records in the topics.
func (l *leftovers) verifyNoneHidden(ctx context.Context, id int64, topics []string) (answer, error) {
	partitions, err := listPartitions(ctx, l.cl, topics)
	if err != nil {
		return notKnown, err
	}
	if _, err := l.leaders.refresh(ctx, topics); err != nil {
		return notKnown, err
	}
	open, err := l.leaders.openProducers(ctx, partitions)
	if err != nil || len(open) < len(partitions) {
		return notKnown, err
	}
	for _, producers := range open {
		if slices.ContainsFunc(producers, func(p activeProducer) bool { return p.ProducerID != id }) {
			return notKnown, nil
		}
	}
	return no, nil
}
