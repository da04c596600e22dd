package repair

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// A need for a comparison is a mark, which stays until a comparison that began after it has ended, and its difference
// is sent. Nothing else is stored, so a new process compares again.

// question is what the marks of a table ask of its comparison.
type question struct {
	needs    []tablestate.Need // with the causes that their repairs would have
	removals []stale.Mark
	// found means that the topic is taken to be wrong. See audit.Search for missed and lost.
	found, missed, lost       bool
	approved, deletesApproved bool
}

func questionOf(m checkpoint.Member) (q question) {
	for _, mark := range stale.Found.Pending(m) {
		q.needs = append(q.needs, tablestate.Need{Cause: mark.Cause, Why: mark.Subject})
	}
	q.found, q.missed = q.needs != nil, q.has(policy.Gap) || q.has(policy.Replaced)
	recovered := stale.Mark{Kind: stale.Doubt, Subject: stale.WhyRecovered}.In(m)
	q.missed = q.missed || recovered || stale.Mark{Kind: stale.Doubt, Subject: stale.WhySlotLost}.In(m)
	q.lost = q.missed || q.has(policy.Partition)
	for _, mark := range stale.Doubt.Pending(m) {
		q.needs = append(q.needs, tablestate.Need{Cause: policy.CauseOf(mark.Subject), Why: mark.Subject})
	}
	q.removals, q.approved = stale.RemovalDoubt.Pending(m), stale.Approved.IsPending(m) || recovered
	q.deletesApproved = stale.Mark{Kind: stale.Approved, Cause: stale.ForDeletes}.In(m)
	return q
}

func (q question) has(cause stale.Cause) bool {
	return slices.ContainsFunc(q.needs, func(n tablestate.Need) bool { return n.Cause == cause })
}

// need returns the need that gives the repair its cause.
func (q question) need() tablestate.Need {
	if len(q.needs) == 0 {
		return tablestate.Need{Cause: policy.Partition, Why: "partitions may have lost rows"}
	}
	return slices.MaxFunc(q.needs, func(a, b tablestate.Need) int {
		return policy.Weight(a.Cause) - policy.Weight(b.Cause)
	})
}

// onlyAbout reports whether each need has one of these subjects.
func (q question) onlyAbout(subjects ...stale.Subject) bool {
	return !slices.ContainsFunc(q.needs, func(n tablestate.Need) bool { return !slices.Contains(subjects, n.Why) })
}

// isPrecaution reports whether nothing suggests a difference: a new table has only lost its ledger.
func (q question) isPrecaution() bool {
	return !q.found && len(q.removals) == 0 && q.onlyAbout(stale.WhyEarlyRecords)
}

// ask adds a mark to a table's question. An approval was for the earlier marks only.
func (s *Set) ask(t snapshot.Table, mark stale.Mark, text string) {
	s.discard(t.String())
	delete(s.waits, t.OID)
	s.members.RemoveMarks(t.String(), stale.Approved.Is)
	s.members.MarkStale(t.String(), t.OID, mark, text)
	s.o.OnChange()
}

// askAbout has a table compared because of a need.
func (s *Set) askAbout(t snapshot.Table, n tablestate.Need) {
	mark := stale.Mark{Kind: stale.Doubt, Subject: n.Why}
	if n.Certain() {
		mark.Kind, mark.Cause = stale.Found, n.Cause
	}
	s.ask(t, mark,
		fmt.Sprintf("%s is to be compared with its topic, and the rows that differ are then sent: %s", t, n.Why))
}

// CompareOutbox finds out whether partitions that were attached to an outbox have rows without an event.
func (s *Set) CompareOutbox(t snapshot.Table, partitions string) {
	s.ask(t, stale.Mark{Kind: stale.Doubt, Subject: stale.Subject(partitions)},
		fmt.Sprintf("%s is being compared with its events, because %s was attached", t, partitions))
	s.o.Logger.Info().Stringer("table", t).Str("partitions", partitions).
		Msg("partition was attached to an outbox table; checking that each row has its event")
}

// CompareRemoved finds out whether a topic has rows that partitions may have lost. A difference causes no repair.
func (s *Set) CompareRemoved(t snapshot.Table, removal stale.Mark, text string) {
	s.ask(t, removal, text)
}

// holdsComparison reports whether a mark makes a comparison wait.
func holdsComparison(stored checkpoint.StaleMark) bool {
	m := stale.Parse(stored)
	return m.Kind == stale.ReadWaits &&
		slices.Contains([]stale.Cause{stale.LargeTable, stale.ManyRows, stale.LargeTopic, stale.Failed}, m.Cause)
}

// controlsWork reports whether a mark is about a comparison or a sweep, and not about the topic.
func controlsWork(m checkpoint.StaleMark) bool {
	return holdsComparison(m) || stale.Approved.Is(m) || stale.Paused.Is(m)
}

// closeQuestion ends a table's comparison, with its marks.
func (s *Set) closeQuestion(t snapshot.Table) {
	s.discard(t.String())
	delete(s.waits, t.OID)
	delete(s.background.attempts, t.String())
	s.members.RemoveMarks(t.String(), stale.AsksComparison)
	s.members.RemoveMarks(t.String(), controlsWork)
	s.o.OnChange()
}

// differenceFits reports whether single records can repair a topic now.
func (s *Set) differenceFits(def snapshot.Table, t sweep.Table) bool {
	return !s.isRead(def) && s.differenceFitsAfterRead(def, t)
}

// differenceFitsAfterRead is differenceFits for the time after the table's read. A comparison sees the columns of keys,
// but neither their other bytes nor the table that a record names.
func (s *Set) differenceFitsAfterRead(def snapshot.Table, t sweep.Table) bool {
	if t.Key == nil || def.Whole || len(t.FormerKeyTypes) > 0 || s.hasAnonymousNeighbors(t) {
		return false
	}
	if slices.ContainsFunc(t.OtherNames, func(name string) bool { return s.usesTopic(name, t.Topic) }) {
		return false
	}
	return !slices.ContainsFunc(s.members.Marks(t.String()), s.needsWholeRead)
}

func (s *Set) sendsDifference(cause stale.Cause) bool {
	mayHaveOtherKeySchema := cause == policy.Replaced && s.o.Detector.TypedKeys()
	return policy.SendsDifference(string(cause)) && !mayHaveOtherKeySchema
}

// needsWholeRead reports whether a mark may stand for a read of the whole table that was put off or not finished.
func (s *Set) needsWholeRead(stored checkpoint.StaleMark) bool {
	switch m := stale.Parse(stored); m.Kind {
	case stale.ReadWaits:
		return !holdsComparison(stored)
	case stale.OldRecords: // a comparison sees only the columns that are sent
		return m.Subject != stale.WhyColumnRules
	case stale.DeletesWait:
		return !s.sendsDifference(m.Cause) || policy.ChangesKeys(string(m.Cause))
	case stale.Undecided:
		return !s.sendsDifference(m.Cause) && s.o.Detector.TypedKeys()
	case stale.Unswept, stale.Cancelled, stale.Missed, stale.OtherKeys, stale.Unknown:
		return s.o.Detector.TypedKeys()
	}
	return false
}

// isRead reports whether a table has an unfinished read or sweep. A read that only completes rows of the stream does
// not count, because ordinary writes can cause one at any rate.
func (s *Set) isRead(t snapshot.Table) bool {
	if _, repairing := s.sweeper.Repair(t.String()); repairing {
		return true
	}
	p, _ := s.schedule.Progress(t.OID)
	return s.schedule.Unfinished(t.OID) && !policy.CompletesRows(p)
}

// compares reports whether nothing holds up the comparison of a table.
func (s *Set) compares(t snapshot.Table) bool {
	state := s.members.Phase(t)
	if state == tablestate.Reading && !s.isRead(t) {
		state = tablestate.PhaseOf(s.members.Member(t.String()), checkpoint.TableProgress{})
	}
	return state == tablestate.Comparing
}
