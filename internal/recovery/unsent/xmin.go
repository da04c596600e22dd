package unsent

import (
	"context"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
)

// landmark is a delivered row. A row with a higher xmin was inserted after the landmark's transaction had begun, so
// its event is about as new.
type landmark struct {
	xmin    int64     // 0 if there is no such row
	written time.Time // of its event; zero if the row has changed since
	isOld   bool      // it has the flag oldXmin
}

// landmarks date the rows of an outbox that has neither a time nor marks.
type landmarks struct {
	newest landmark // the row with the highest xmin
	// leads means that newest is from the stream, and that the topics have the last deliveries.
	leads bool
	// oldest has, by topic, the streamed row with the lowest xmin since which the topic has all events.
	oldest map[int]landmark
}

// judgeXmins finds out what the rows' xmins show, once the first scan has read the rows and their events.
func (s *Search) judgeXmins(ctx context.Context, rows *fold.Spill) (err error) {
	h := &s.history
	if s.o.reusesXIDs() {
		return nil
	}
	lacksTime := s.Table.Created == "" || s.filled.TrustsNone()
	hasOnlyXmins := lacksTime && s.Table.After != connector.AfterMark // a mark is an update
	if hasOnlyXmins {
		if err := eachEntry(rows.Parts[:], s.addLandmark); err != nil {
			return err
		}
	}
	x := absent.Xmins{Horizon: s.horizon, Next: s.o.NextXID, SameServer: s.o.SameServer, State: s.o.State}
	if !h.exactHorizon { // the horizon is lost with its WAL, or the connector has lagged
		x.Horizon, x.SameServer = checkpoint.XID(s.landmarks.newest.xmin), false
	}
	if x.Horizon == 0 {
		return nil
	}
	if h.youth, err = x.Judge(ctx, s.o.Finder.Conn, &s.Table); err != nil || h.youth == absent.NoEvidence {
		return err
	}
	s.checkYouth(hasOnlyXmins)
	return nil
}

// checkYouth withdraws a youth that the delivered rows contradict. A likely one counts only for want of other evidence.
func (s *Search) checkYouth(hasOnlyXmins bool) {
	h := &s.history
	s.WasUpdated = s.deliveredRowLooksYoung()
	isNeedlessGuess := h.youth == absent.Likely && !hasOnlyXmins
	if s.WasUpdated || isNeedlessGuess {
		h.youth = absent.NoEvidence
	}
}

func (s *Search) addLandmark(e entry) error {
	found := e.found
	if found.match == notFound {
		return nil
	}
	l, h := &s.landmarks, &s.history
	mark := landmark{xmin: e.xmin, written: found.written, isOld: e.flags&oldXmin != 0}
	isReliable := found.streamed && mark.written.After(latest(h.skippedUntil, h.entriesSince))
	isEarlierOfNewest := mark.xmin == l.newest.xmin && mark.written.Before(l.newest.written)
	if mark.xmin > l.newest.xmin || isEarlierOfNewest {
		hasLastDeliveries := h.hasLastSent || len(s.records.undone) > 0
		l.newest, l.leads = mark, isReliable && hasLastDeliveries
	}
	oldest, known := l.oldest[e.topic]
	isLowest := !known || mark.xmin < oldest.xmin
	if isReliable && isLowest && mark.written.After(h.completeFrom(*s.records.topics[e.topic])) {
		l.oldest[e.topic] = mark
	}
	return nil
}

// deliveredRowLooksYoung reports whether the delivered row with the highest xmin has an event from well before the gap.
// Then an UPDATE has renewed that xmin, and may have renewed those of rows whose events have expired.
//
// Youth that is proved needs this test too, because the server counts an update up to ten seconds late. But an open
// transaction holds the horizon back, so only an event from before any such transaction contradicts the proof.
func (s *Search) deliveredRowLooksYoung() bool {
	newest, gapBegins := s.landmarks.newest, s.records.last.time()
	if s.history.exactHorizon {
		gapBegins = latest(gapBegins, s.history.horizonAt)
	}
	margin := clockMargin
	if s.history.youth == absent.Proved {
		margin = longestTransaction
	}
	return newest.xmin != 0 && !newest.isOld && newest.written.Before(gapBegins.Add(-margin))
}

// dateByXmin sets r.youngXmin, or the flag oldXmin, for a row whose event is absent.
func (s *Search) dateByXmin(r *row, e entry) {
	h, t, l := &s.history, *s.records.topics[e.topic], &s.landmarks
	oldest, hasOldest := l.oldest[e.topic]
	switch {
	case h.youth != absent.Likely, r.is(oldXmin), t.Compacted:
	case h.exactHorizon:
		r.youngXmin = h.withinRetention(t, h.horizonAt)
	case hasOldest && e.xmin > oldest.xmin:
		r.youngXmin = true
	case l.leads && e.xmin > l.newest.xmin:
		r.youngXmin = h.withinRetention(t, l.newest.written)
	case hasOldest && e.xmin < oldest.xmin && oldest.written.Before(h.passed.Add(-longestTransaction)):
		r.flags |= oldXmin
	}
}
