package unsent

import (
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// learnTimes compares rows with their events, to find the zone of their times, and those that a migration has filled.
func (s *Search) learnTimes(rows *fold.Spill) error {
	h, last := &s.history, s.records.last
	part := rows.PartOf(last.id)
	err := eachEntry(rows.Parts[part:part+1], func(e entry) error {
		if e.id == last.id && e.key == last.key && e.topic == last.topic {
			s.lastRow = e
			h.learnZone(e.time(), last.time())
		}
		return nil
	})
	if err != nil || s.Table.Created == "" {
		return err
	}
	s.filled.GapBegins = latest(h.lastSent, h.horizonAt).Add(h.offset + h.slack)
	if err := s.observeOldest(rows); err != nil {
		return err
	}
	if !s.filled.ShowsFill() || s.filled.TrustsNone() {
		return nil
	}
	// The fill seems to have ended before the gap. Any delivered row may contradict that.
	return eachEntry(rows.Parts[:], func(e entry) error {
		if e.found.match == equal {
			s.filled.Observe(e.time(), h.offset+h.slack, e.found.written, h.now)
		}
		return nil
	})
}

// observeOldest looks for signs of a fill: a NULL in any row, and the rows of the oldest records and of the last one.
func (s *Search) observeOldest(rows *fold.Spill) error {
	h, last := &s.history, s.records.last
	records := map[eventID]entry{last.eventID(): last}
	for _, first := range s.records.firsts {
		records[first.eventID()] = first
	}
	return eachEntry(rows.Parts[:], func(e entry) error {
		if e.flags&timeless != 0 {
			s.filled.ObserveNull()
		}
		switch record, found := records[e.eventID()]; {
		case !found, record.key != e.key:
		case record.value == e.value, !h.mayBeRestored:
			s.filled.Observe(e.time(), h.offset+h.slack, record.time(), h.now)
		case h.createdAfter(row{created: e.time()}, record.time().Add(clockMargin)):
			s.filled.Add(e.time()) // it may also be a new row with a lost event's id, which says nothing about others
		}
		return nil
	})
}

// hasFalseTime reports whether a migration may have filled a row's time, so that the row could pass for a new one. A
// filled time that precedes both the gap and the topic's records shows rightly that the row is old.
func (s *Search) hasFalseTime(r row, t topic) bool {
	isHarmless := s.history.isOld(r) && s.history.createdBefore(r, t.First)
	return !isHarmless && s.filled.Trusted(r.created).IsZero()
}

// eventID identifies an event among those of all topics.
type eventID struct {
	topic int
	id    uint64
}

func (e *entry) eventID() eventID { return eventID{e.topic, e.id} }
