package kafka

import (
	"cmp"
	"context"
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
	return h, h.readMarker(ctx, sp.end)
}

// readMarker sets endsEpoch.
func (h *history) readMarker(ctx context.Context, end int64) error {
	return h.store.scan(ctx, h.record.Offset+1, end, readUncommitted, true, func(r *kgo.Record) (bool, error) {
		marker := r.Attrs.IsControl() && r.ProducerID == h.record.ProducerID
		h.endsEpoch = marker && r.ProducerEpoch > h.record.ProducerEpoch
		return !marker, nil
	})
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
	switch h := s.history; {
	case e.inCheckpoint && e.remembered() != committed:
		e.slotConfirmed, e.visible, err = l.searchForCommit(ctx, s, tp, open)
	case e.inCheckpoint, h.writer() < 0:
	case e.place == placeCovered && h.compare(open, h.record) < 0:
		e.last = undecided // it is that of a later transaction
		e.place, err = h.placeEarlier(ctx, open, first)
	case e.place == placeUnknown && e.last == aborted && !h.writtenBefore(first):
		e.last = undecided // a start that has postponed this topic looks like an abort
	}
	return e, err
}

// writtenBefore reports whether the checkpoint is older than r, which may be nil, by the producer's clock.
func (h *history) writtenBefore(r *kgo.Record) bool {
	return r != nil && r.Attrs.TimestampType() == 0 && r.Timestamp.After(h.record.Timestamp)
}

// compare orders an epoch of this connector and that of a record.
func (h *history) compare(e producerEpoch, r *kgo.Record) int {
	ids := h.cp.Producers
	return cmp.Or(slices.Index(ids, e.id)-slices.Index(ids, r.ProducerID), cmp.Compare(e.epoch, r.ProducerEpoch))
}

// placeEarlier is for records that the connector has gone past without checking their partition. It compares them with
// the last checkpoint up to their epoch. If compaction has removed that one, the result of place stands.
func (h *history) placeEarlier(ctx context.Context, open producerEpoch, first *kgo.Record) (place, error) {
	sp, err := h.store.committedSpan(ctx)
	if err != nil {
		return placeUnknown, err
	}
	then := &history{store: h.store}
	for from, to := sp.start, h.record.Offset; from < to; {
		middle := (from + to + 1) / 2
		switch r, err := h.store.lastBefore(ctx, from, middle, checkpoint.KeyPosition); {
		case err != nil:
			return placeUnknown, err
		case r == nil:
			from = middle
		case h.compare(open, r) >= 0:
			then.record, from = r, middle
		default:
			to = r.Offset
		}
	}
	if then.record == nil {
		return placeCovered, nil
	}
	if then.cp, _, _, err = checkpoint.DecodePosition(then.record.Value); err != nil {
		return placeUnknown, err
	}
	err = then.readMarker(ctx, sp.end)
	return then.place(open, first), err
}

// place compares open records with the checkpoint. open is the epoch of the last of them; first may be nil.
//
// Records from before the checkpoint's transaction count as committed. Had they been aborted, they would have been sent
// to their partition again, and that transaction's marker would follow them. That does not hold for a table that was
// set aside, so placeEarlier has the last word.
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
