package repair

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// What waits for an operator is only a mark, and the table is streamed meanwhile. An approval begins a whole new
// repair, so it is right however late it comes.

// askApproval puts off a read above snapshot.reread-limit.
func (s *Set) askApproval(t snapshot.Table, n tablestate.Need) {
	rows, _ := s.tables.aboveLimit(t)
	s.replaceFirstRead(t)
	s.report.markWaiting(t, n, fmt.Sprintf("about %d rows", rows))
}

// Approve begins the work of a table that waits for approval, and reports whether there was any. If a read
// and deletes both wait, it approves only the read.
func (s *Set) Approve(def snapshot.Table) bool {
	m := s.members.Member(def.String())
	deletesMark, deletes := stale.DeletesWait.FirstPending(m)
	cause, whole := waitingRead(m)
	switch {
	case whole:
		s.release(def, checkpoint.Repair{Reason: string(cause)})
	case stale.ReadWaits.IsPending(m):
		s.approveComparison(def, stale.ForWork)
	case deletes && s.comparisons.extentOf(def, question{}, nil).extent != theDifference:
		s.release(def, checkpoint.Repair{Reason: string(deletesMark.Cause), Approved: true})
	case deletes:
		s.members.RemoveMarks(def.String(), stale.DeletesWait.Is)
		s.comparisons.askAbout(def, tablestate.Need{Cause: deletesMark.Cause, Why: "deletes have waited for approval"})
		s.approveComparison(def, stale.ForDeletes)
	default:
		return false
	}
	return true
}

// waitingRead returns the cause of the read of the whole table that an approval would begin, and whether there is one.
func waitingRead(m checkpoint.Member) (cause stale.Cause, found bool) {
	for _, mark := range append(stale.ReadWaits.Pending(m), stale.Undecided.Pending(m)...) {
		switch mark.Cause {
		case stale.LargeTable, stale.ManyRows:
			continue
		case stale.Failed:
			mark.Cause = questionOf(m).need().Cause
		}
		if !found || tablestate.CauseWeight(mark.Cause) > tablestate.CauseWeight(cause) {
			cause, found = mark.Cause, true
		}
	}
	return cause, found
}

func (s *Set) approveComparison(t snapshot.Table, what stale.Cause) {
	s.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Approved, Cause: what},
		fmt.Sprintf("the repair of %s is approved, and not finished yet", t))
	s.releaseComparison(t)
}

func (s *Set) releaseComparison(t snapshot.Table) {
	s.members.RemoveMarks(t.String(), holdsComparison)
	if q := questionOf(s.members.Member(t.String())); q.found {
		s.o.Count(string(q.need().Cause))
	}
	s.o.Logger.Info().Stringer("table", t).Msg(logmsg.RereadApproved)
	s.o.OnChange()
}

func (s *Set) release(def snapshot.Table, r checkpoint.Repair) {
	s.comparisons.closeQuestion(def)
	s.members.ClearStale(def.String(), stale.ReadWaits, stale.Undecided)
	if r.Approved {
		s.members.RemoveMarks(def.String(), stale.DeletesWait.Is)
	}
	t := s.tables.Describe(def)
	decided := tablestate.Decide(tablestate.OriginAdmitted, s.tables.facts(def, t, tablestate.OriginAdmitted))
	if !decided.Reads() {
		s.whole.refuseRead(def, t, noTruncate)
		return
	}
	request := s.whole.read(def, t, r, decided, false)
	s.o.Count(r.Reason)
	s.o.Logger.Info().Stringer("table", t).Str("request", request).Msg(logmsg.RereadApproved)
}

// releaseWaiting starts the work that needs no approval any more. It must be called once for each catalog poll.
func (s *Set) releaseWaiting() {
	s.unapproved = 0
	for _, t := range s.schedule.Published {
		m := s.members.Member(t.String())
		if len(m.Marks) == 0 {
			continue
		}
		if !tablestate.Scans(m) { // nothing is left to resume
			s.members.Unpause(t.String())
		}
		released := func(mark stale.Mark) bool { return s.releaseIfDue(t, mark.Cause) }
		if tablestate.NeedsApproval(m) && !slices.ContainsFunc(stale.ReadWaits.Pending(m), released) {
			s.unapproved++
		}
	}
}

// releaseIfDue repeats a comparison that has failed, or starts the work of a table that has come below the limit.
func (s *Set) releaseIfDue(t snapshot.Table, cause stale.Cause) bool {
	_, above := s.tables.aboveLimit(t)
	forSize := cause == stale.LargeTable || cause == stale.ManyRows
	switch {
	case forSize && questionOf(s.members.Member(t.String())).approved: // by walrelay recover
		s.releaseComparison(t)
	case cause == stale.Failed:
		return s.comparisons.retryIfDue(t.String())
	case above, !s.schedule.Wanted(t), cause == stale.ManyRows && s.o.Selection.RereadLimit > 0:
		return false
	case forSize:
		s.releaseComparison(t)
	default:
		s.release(t, checkpoint.Repair{Reason: string(cause)})
	}
	return true
}

// Unapproved returns how many tables waited for approval at the last catalog poll.
func (s *Set) Unapproved() int { return s.unapproved }

// Dismiss ends these marks of a table, and accepts its topic as it is. It reports whether one was about rows that the
// topic may still have. The caller must store that those are kept. A comparison that is still due begins again.
func (s *Set) Dismiss(table string, marks []checkpoint.StaleMark) (keeps bool) {
	var texts []string
	for _, mark := range marks {
		texts = append(texts, mark.Text)
	}
	s.o.Logger.Warn().Str("table", table).Strs("warnings", texts).Msg(logmsg.StaleDismissed)
	s.members.RemoveMarks(table, func(mark checkpoint.StaleMark) bool { return slices.Contains(marks, mark) })
	s.o.OnChange()
	for _, name := range append(s.members.OtherNames(table, s.members.Member(table).OID), table) {
		s.whole.sweeper.Refold(name)
		s.comparisons.discard(name)
	}
	return slices.ContainsFunc(marks, stale.MayMeanExtraRows)
}
