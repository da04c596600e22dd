package repair

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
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
	q.found, q.missed = q.needs != nil, q.has(tablestate.CauseGap) || q.has(tablestate.CauseReplaced)
	recovered := stale.Mark{Kind: stale.Doubt, Subject: stale.WhyRecovered}.In(m)
	q.missed = q.missed || recovered || stale.Mark{Kind: stale.Doubt, Subject: stale.WhySlotLost}.In(m)
	q.lost = q.missed || q.has(tablestate.CausePartition)
	for _, mark := range stale.Doubt.Pending(m) {
		q.needs = append(q.needs, tablestate.Need{Cause: tablestate.CauseOf(mark.Subject), Why: mark.Subject})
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
		return tablestate.Need{Cause: tablestate.CausePartition, Why: "partitions may have lost rows"}
	}
	return slices.MaxFunc(q.needs, func(a, b tablestate.Need) int {
		return tablestate.CauseWeight(a.Cause) - tablestate.CauseWeight(b.Cause)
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

// lacksOnlyLargeValues reports whether a question is only about missed lookups, which are no reason for a delete.
func (q question) lacksOnlyLargeValues() bool {
	return len(q.needs) > 0 && q.onlyAbout(stale.WhyLookupsMissed) && !q.deletesApproved
}

// ask adds a mark to a table's question.
func (cs *comparisons) ask(t snapshot.Table, mark stale.Mark, text string) {
	cs.discard(t.String())
	delete(cs.waits, t.OID)
	cs.members.BeginComparing(t, mark, text)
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
		slices.Contains([]stale.Cause{stale.LargeTable, stale.ManyRows, stale.Failed}, m.Cause)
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
	cs.members.EndComparing(t.String())
	cs.members.RemoveMarks(t.String(), controlsWork)
	cs.onChange()
}

// compares reports whether nothing holds up the comparison of a table.
func (cs *comparisons) compares(t snapshot.Table) bool {
	state := cs.members.Phase(t)
	if state == tablestate.Reading && !cs.whole.isRead(t) {
		state = tablestate.PhaseOf(cs.members.Member(t.String()), checkpoint.TableProgress{})
	}
	return state == tablestate.Comparing
}

// extentOf collects the facts about a published table, and asks decideExtent. result is nil before the comparison.
func (cs *comparisons) extentOf(def snapshot.Table, q question, result *audit.Result) verdict {
	t := cs.tables.Describe(def)
	return decideExtent(extentFacts{
		question: q, result: result, marks: cs.members.Marks(t.String()),
		wanted: cs.schedule.Wanted(def), compares: cs.tables.compares, keyed: t.Key != nil, readsByKey: !def.Whole,
		beingRead: cs.whole.isRead(def), typedKeys: cs.detector.TypedKeys(), formerKeyTypes: len(t.FormerKeyTypes) > 0,
		formerName: slices.ContainsFunc(t.OtherNames, func(name string) bool { return cs.tables.usesTopic(name, t.Topic) }),
		lookAlikes: cs.tables.hasAnonymousNeighbors(t),
	})
}
