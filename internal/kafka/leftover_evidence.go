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

// abortInterval is more than the default of transaction.abort.timed.out.transaction.cleanup.interval.ms.
const abortInterval = 15 * time.Second

// history is the last checkpoint below the checkpoint topic's last stable offset.
type history struct {
	store  *Store
	cp     checkpoint.Checkpoint
	record *kgo.Record // its position record; nil if there is no checkpoint
	// endsEpoch means that no later transaction has the record's epoch, as with transaction version 2.
	endsEpoch bool
}

func (l *leftovers) readHistory(ctx context.Context) (*history, error) {
	h := &history{store: l.newStore()}
	sp, err := h.store.committedSpan(ctx)
	if err != nil {
		return nil, err
	}
	if h.record, err = h.store.lastBefore(ctx, sp.start, sp.end, checkpoint.KeyPosition); err != nil || h.record == nil {
		return h, err
	}
	if h.cp, err = h.store.decode(ctx, sp.start, h.record); err != nil {
		return nil, err
	}
	err = h.store.scan(ctx, h.record.Offset+1, sp.end, readUncommitted, true, func(r *kgo.Record) (bool, error) {
		marker := r.Attrs.IsControl() && r.ProducerID == h.record.ProducerID
		h.endsEpoch = marker && r.ProducerEpoch > h.record.ProducerEpoch
		return !marker, nil
	})
	return h, err
}

// writer returns the producer id that has committed the checkpoint, or -1 if there is none or it is a mirror's copy.
func (h *history) writer() int64 {
	if h.record == nil || !h.record.Attrs.IsTransactional() {
		return -1
	}
	return h.record.ProducerID
}

// identify removes the suspects in which only other producers have a transaction open. For the rest, it collects the
// evidence.
func (l *leftovers) identify(ctx context.Context, s *search) error {
	open, err := l.leaders.openProducers(ctx, keys(s.suspects))
	if err != nil {
		return err
	}
	if s.history == nil && !s.delivered {
		h, err := l.readHistory(ctx)
		if err != nil {
			return err
		}
		s.history = h
	}
	for tp, sp := range s.suspects {
		producers, readable := open[tp]
		if !readable {
			l.identifyUnread(s, tp)
			continue
		}
		own, err := l.findOwn(ctx, s, tp, producers)
		if err != nil {
			return err
		}
		if own == nil {
			l.noteForeign(tp, sp.stable)
			l.remove(s, tp)
			continue
		}
		sp.producer = own
		if sp.evidence, err = l.readEvidence(ctx, s, tp, own); err != nil {
			return err
		}
	}
	return nil
}

// identifyUnread is for a partition that shows only its offsets. Another producer's transaction can hide a marker
// there. The marker then counts as written if the log has grown, and the coordinator has seen one leader throughout.
func (l *leftovers) identifyUnread(s *search, tp topicPartition) {
	sp := s.suspects[tp]
	ours := s.delivered && sp.stable == sp.below-1
	steady := sp.marked != nil && *sp.marked == l.leaders.known[tp]
	if steady && sp.end > sp.markedFrom && !ours {
		l.noteForeign(tp, sp.stable)
		delete(s.suspects, tp)
		return
	}
	sp.producer, sp.evidence = nil, l.commonEvidence(s, tp)
	if ours && !sp.evidence.idChanged {
		sp.evidence.owner = ownerCurrent
	}
}

// commonEvidence returns what is known without reading the partition.
func (l *leftovers) commonEvidence(s *search, tp topicPartition) evidence {
	e := evidence{owner: ownerUnknown, last: s.last, place: placeUnknown}
	if s.delivered {
		e.idChanged = l.formerID != l.epoch.id
		return e
	}
	e.idChanged = s.history.writer() >= 0 && s.history.writer() != l.epoch.id
	e.inCheckpoint = tp.topic == l.o.CheckpointTopic
	e.neverCommitted = !e.inCheckpoint && tp.partition >= s.history.cp.Partitions[tp.topic]
	return e
}

// findOwn returns one of the producers that is this connector, or nil.
func (l *leftovers) findOwn(
	ctx context.Context, s *search, tp topicPartition, producers []activeProducer,
) (*activeProducer, error) {
	for _, p := range producers {
		switch {
		case p.ProducerID == l.epoch.id, p.ProducerID == l.formerID:
			return &p, nil
		case s.delivered, s.history.writer() < 0:
		case p.ProducerID == s.history.writer():
			return &p, nil
		case slices.Contains(s.history.cp.Producers, p.ProducerID):
			// After a move to a mirror, the list has ids of another cluster, which may be anybody's here.
			first, err := l.leaders.firstOpen(ctx, tp, p.CurrentTxnStartOffset)
			if err != nil {
				return nil, err
			}
			if s.history.precedes(first) && l.now().Sub(time.UnixMilli(p.LastTimestamp)) > longestTimeout+abortInterval {
				return &p, nil
			}
		}
	}
	return nil, nil
}

// precedes reports whether r, which may be nil, has a position that is not past the checkpoint.
func (h *history) precedes(r *kgo.Record) bool {
	if r == nil {
		return false
	}
	d, ok := parseDelivered(r)
	return ok && d.Commit <= max(h.cp.Position.LSN, h.cp.Position.Cut.CommitLSN)
}

// readEvidence returns what is known about the open transaction of p, which is this connector.
func (l *leftovers) readEvidence(ctx context.Context, s *search, tp topicPartition, p *activeProducer) (evidence, error) {
	e := l.commonEvidence(s, tp)
	e.owner = ownerCurrent
	if p.ProducerID != l.epoch.id {
		e.owner = ownerFormer
		recent := l.now().Sub(time.UnixMilli(p.LastTimestamp)) < l.o.TransactionTimeout+abortInterval
		e.mayBeRunning = recent && p.ProducerID != l.formerID // kafka.transactional-id may have been changed
	}
	if s.delivered {
		e.place = placeCovered
		return e, nil
	}
	first, err := l.leaders.firstOpen(ctx, tp, p.CurrentTxnStartOffset)
	if err != nil {
		return e, err
	}
	open := producerEpoch{p.ProducerID, int16(p.ProducerEpoch)}
	e.place = s.history.place(open, first)
	if e.inCheckpoint && e.remembered() == undecided {
		e.slotConfirmed, e.visible, err = l.searchForCommit(ctx, s, tp, open)
	}
	return e, err
}

// place compares open records with the checkpoint. open is the epoch of the last of them; first may be nil.
//
// Records from before the checkpoint's transaction count as committed. Had they been aborted, they would have been sent
// to their partition again, and that transaction's marker would follow them.
func (h *history) place(open producerEpoch, first *kgo.Record) place {
	if first != nil && first.ProducerEpoch != open.epoch {
		return placeMixed
	}
	switch {
	case h.writer() < 0:
		return placeUnknown
	case open.id != h.writer() && !slices.Contains(h.cp.Producers, open.id):
		return placePast
	case open.id == h.writer() && open.epoch > h.record.ProducerEpoch:
		return placePast
	}
	sameEpoch := open == producerEpoch{h.writer(), h.record.ProducerEpoch}
	if sameEpoch && h.endsEpoch {
		return placeCovered
	}
	byPosition := h.placeByPosition(first)
	if sameEpoch || byPosition == placePast {
		return byPosition
	}
	return placeCovered
}

// placeByPosition goes by the position header of r, which may be nil. That of a snapshot row does not show its batch.
func (h *history) placeByPosition(r *kgo.Record) place {
	if r == nil {
		return placeUnknown
	}
	d, ok := parseDelivered(r)
	switch at := h.cp.Position; {
	case !ok, d.Snapshot:
		return placeUnknown
	case at.HasTransaction(d.Commit), d.Seq < at.Skip(d.Commit):
		return placeCovered
	case d.Commit == at.LSN: // a message that ends there, or the next commit
		return placeUnknown
	}
	return placePast
}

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
		if visible == yes || open != (producerEpoch{r.ProducerID, r.ProducerEpoch}) {
			return visible != yes
		}
		switch h.place(open, r) {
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
const clockSkew = time.Minute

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
