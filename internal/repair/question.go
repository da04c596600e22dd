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
func (cs *comparisons) ask(t snapshot.Table, mark stale.Mark, text string) {
	cs.discard(t.String())
	delete(cs.waits, t.OID)
	cs.members.RemoveMarks(t.String(), stale.Approved.Is)
	cs.members.MarkStale(t.String(), t.OID, mark, text)
	cs.onChange()
}

// askAbout has a table compared because of a need.
func (cs *comparisons) askAbout(t snapshot.Table, n tablestate.Need) {
	mark := stale.Mark{Kind: stale.Doubt, Subject: n.Why}
	if n.Certain() {
		mark.Kind, mark.Cause = stale.Found, n.Cause
	}
	cs.ask(t, mark,
		fmt.Sprintf("%s is to be compared with its topic, and the rows that differ are then sent: %s", t, n.Why))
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
func (cs *comparisons) closeQuestion(t snapshot.Table) {
	cs.discard(t.String())
	delete(cs.waits, t.OID)
	delete(cs.background.attempts, t.String())
	cs.members.RemoveMarks(t.String(), stale.AsksComparison)
	cs.members.RemoveMarks(t.String(), controlsWork)
	cs.onChange()
}

// differenceFits reports whether single records can repair a topic now.
func (cs *comparisons) differenceFits(def snapshot.Table, t sweep.Table) bool {
	return !cs.whole.isRead(def) && cs.differenceFitsAfterRead(def, t)
}

// differenceFitsAfterRead is differenceFits for the time after the table's read. A comparison sees the columns of keys,
// but neither their other bytes nor the table that a record names.
func (cs *comparisons) differenceFitsAfterRead(def snapshot.Table, t sweep.Table) bool {
	if t.Key == nil || def.Whole || len(t.FormerKeyTypes) > 0 || cs.tables.hasAnonymousNeighbors(t) {
		return false
	}
	if slices.ContainsFunc(t.OtherNames, func(name string) bool { return cs.tables.usesTopic(name, t.Topic) }) {
		return false
	}
	return !slices.ContainsFunc(cs.members.Marks(t.String()), cs.needsWholeRead)
}

func (cs *comparisons) sendsDifference(cause stale.Cause) bool {
	mayHaveOtherKeySchema := cause == policy.Replaced && cs.detector.TypedKeys()
	return policy.SendsDifference(string(cause)) && !mayHaveOtherKeySchema
}

// needsWholeRead reports whether a mark may stand for a read of the whole table that was put off or not finished.
func (cs *comparisons) needsWholeRead(stored checkpoint.StaleMark) bool {
	switch m := stale.Parse(stored); m.Kind {
	case stale.ReadWaits:
		return !holdsComparison(stored)
	case stale.OldRecords: // a comparison sees only the columns that are sent
		return m.Subject != stale.WhyColumnRules
	case stale.DeletesWait:
		return !cs.sendsDifference(m.Cause) || policy.ChangesKeys(string(m.Cause))
	case stale.Undecided:
		return !cs.sendsDifference(m.Cause) && cs.detector.TypedKeys()
	case stale.Unswept, stale.Cancelled, stale.Missed, stale.OtherKeys, stale.Unknown:
		return cs.detector.TypedKeys()
	}
	return false
}

// compares reports whether nothing holds up the comparison of a table.
func (cs *comparisons) compares(t snapshot.Table) bool {
	state := cs.members.Phase(t)
	if state == tablestate.Reading && !cs.whole.isRead(t) {
		state = tablestate.PhaseOf(cs.members.Member(t.String()), checkpoint.TableProgress{})
	}
	return state == tablestate.Comparing
}
