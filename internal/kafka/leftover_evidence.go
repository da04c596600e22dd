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

// boundary is a committed checkpoint, as far as open records are compared with it.
type boundary struct {
	writer producerEpoch // its id is -1 if there is no checkpoint, or it is a mirror's copy
	// endsEpoch means that no later transaction has the writer's epoch, as with transaction version 2.
	endsEpoch bool
	position  checkpoint.Position
}

// history is the last checkpoint below the checkpoint topic's last stable offset.
type history struct {
	boundary
	store  *Store
	cp     checkpoint.Checkpoint
	record *kgo.Record // its position record; nil if there is no checkpoint
}

// loadHistory sets s.history, unless it is set.
func (l *leftovers) loadHistory(ctx context.Context, s *search) (err error) {
	if s.history == nil {
		s.history, err = readHistory(ctx, l.newStore())
	}
	return err
}

func readHistory(ctx context.Context, store *Store) (*history, error) {
	h := &history{store: store, boundary: boundary{writer: producerEpoch{id: -1}}}
	sp, err := store.committedSpan(ctx)
	if err != nil {
		return nil, err
	}
	if h.record, err = store.lastBefore(ctx, sp.start, sp.end, checkpoint.KeyPosition); err != nil {
		return nil, err
	}
	if h.record == nil {
		return h, nil
	}
	if h.cp, err = store.decode(ctx, sp.start, h.record); err != nil {
		return nil, err
	}
	if h.boundary, err = store.readBoundary(ctx, h.record, h.cp.Position, sp.end); err != nil {
		return nil, err
	}
	return h, nil
}

// readBoundary returns the boundary of a position record, whose marker is below end.
func (s *Store) readBoundary(ctx context.Context, record *kgo.Record, at checkpoint.Position, end int64) (boundary, error) {
	b := boundary{writer: epochOf(record), position: at}
	if !record.Attrs.IsTransactional() {
		b.writer.id = -1
		return b, nil
	}
	err := s.scan(ctx, record.Offset+1, end, readUncommitted, true, func(r *kgo.Record) (bool, error) {
		marker := r.Attrs.IsControl() && r.ProducerID == record.ProducerID
		b.endsEpoch = marker && r.ProducerEpoch > record.ProducerEpoch
		return !marker, nil
	})
	return b, err
}

func epochOf(r *kgo.Record) producerEpoch { return producerEpoch{r.ProducerID, r.ProducerEpoch} }

// boundaryOf returns the last checkpoint whose transaction can be open in a topic.
func (s *search) boundaryOf(topic string) boundary {
	if t, postponed := s.resumed[topic]; postponed {
		return t.since
	}
	return s.history.boundary
}

// identify removes the suspects in which only other producers have a transaction open. For the rest, it collects the
// evidence.
func (l *leftovers) identify(ctx context.Context, s *search) error {
	open, err := l.leaders.openProducers(ctx, keys(s.suspects))
	if err != nil {
		return err
	}
	if !s.delivered {
		if err := l.loadHistory(ctx, s); err != nil {
			return err
		}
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
	writer, listed := s.boundaryOf(tp.topic).writer.id, s.history.cp.Partitions[tp.topic]
	if t, postponed := s.resumed[tp.topic]; postponed {
		e.last, listed = t.outcome, t.partitions
	}
	e.idChanged = writer >= 0 && writer != l.epoch.id
	e.inCheckpoint = tp.topic == l.o.CheckpointTopic
	e.neverCommitted = !e.inCheckpoint && tp.partition >= listed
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
		case s.delivered, s.history.writer.id < 0:
		case p.ProducerID == s.history.writer.id, p.ProducerID == s.boundaryOf(tp.topic).writer.id:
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
	h, b := s.history, s.boundaryOf(tp.topic)
	e.place = h.place(b, open, first)
	switch {
	case e.inCheckpoint && e.remembered() != committed:
		e.slotConfirmed, e.visible, err = l.searchForCommit(ctx, s, tp, open)
	case e.inCheckpoint:
	case e.place == placeCovered && h.compare(open, b.writer) < 0:
		e.last = undecided // it is that of a later transaction
		e.place, err = h.placeEarlier(ctx, open, first)
	}
	return e, err
}

// compare orders two epochs of this connector.
func (h *history) compare(a, b producerEpoch) int {
	ids := h.cp.Producers
	return cmp.Or(slices.Index(ids, a.id)-slices.Index(ids, b.id), cmp.Compare(a.epoch, b.epoch))
}

// placeEarlier is for records that an older release has gone past without checking their partition. It compares them
// with the last checkpoint up to their epoch. If compaction has removed that one, their place is unknown.
func (h *history) placeEarlier(ctx context.Context, open producerEpoch, first *kgo.Record) (place, error) {
	sp, err := h.store.committedSpan(ctx)
	if err != nil {
		return placeUnknown, err
	}
	var record *kgo.Record
	for from, to := sp.start, h.record.Offset; from < to; {
		middle := (from + to + 1) / 2
		switch r, err := h.store.lastBefore(ctx, from, middle, checkpoint.KeyPosition); {
		case err != nil:
			return placeUnknown, err
		case r == nil:
			from = middle
		case h.compare(open, epochOf(r)) >= 0:
			record, from = r, middle
		default:
			to = r.Offset
		}
	}
	if record == nil {
		return placeUnknown, nil
	}
	cp, _, _, err := checkpoint.DecodePosition(record.Value)
	if err != nil {
		return placeUnknown, err
	}
	then, err := h.store.readBoundary(ctx, record, cp.Position, sp.end)
	return h.place(then, open, first), err
}

// place compares open records with the checkpoint b. open is the epoch of the last of them; first may be nil.
//
// Records from before the checkpoint's transaction count as committed. Had they been aborted, they would have been sent
// to their partition again, and that transaction's marker would follow them. That does not hold for a table that was
// set aside, so placeEarlier has the last word.
func (h *history) place(b boundary, open producerEpoch, first *kgo.Record) place {
	if first != nil && first.ProducerEpoch != open.epoch {
		return placeMixed
	}
	switch {
	case b.writer.id < 0:
		return placeUnknown
	case open.id != b.writer.id && !slices.Contains(h.cp.Producers, open.id):
		return placePast
	case h.compare(open, b.writer) > 0:
		return placePast
	}
	sameEpoch := open == b.writer
	if sameEpoch && b.endsEpoch {
		return placeCovered
	}
	byPosition := b.placeByPosition(first)
	if sameEpoch || byPosition == placePast {
		return byPosition
	}
	return placeCovered
}

// placeByPosition goes by the position header of r, which may be nil. That of a snapshot row does not show its batch.
func (b boundary) placeByPosition(r *kgo.Record) place {
	if r == nil {
		return placeUnknown
	}
	d, ok := parseDelivered(r)
	switch at := b.position; {
	case !ok, d.Snapshot:
		return placeUnknown
	case at.HasTransaction(d.Commit), d.Seq < at.Skip(d.Commit):
		return placeCovered
	case d.Commit == at.LSN: // a message that ends there, or the next commit
		return placeUnknown
	}
	return placePast
}
