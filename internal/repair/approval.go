package repair

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// What waits for an operator is only a mark, and the table is streamed meanwhile. An approval begins a whole new
// repair, so it is right however late it comes.

func command(table, flag string) string { return advise.Resend(table) + " " + flag }

// askApproval puts off a read above snapshot.reread-limit.
func (s *Set) askApproval(t snapshot.Table, n tablestate.Need) {
	rows, _ := s.aboveLimit(t)
	s.replaceFirstRead(t)
	s.markWaiting(t, n, fmt.Sprintf("about %d rows", rows))
}

// askToCompare puts off a comparison above snapshot.reread-limit.
func (s *Set) askToCompare(t snapshot.Table, q question, cause stale.Cause, size string) {
	if q.isPrecaution() {
		s.giveUp(t, q, size)
		return
	}
	s.discard(t.String())
	s.markWaiting(t, tablestate.Need{Cause: cause, Why: q.need().Why}, size)
	s.o.OnChange()
}

func (s *Set) markWaiting(t snapshot.Table, n tablestate.Need, size string) {
	rows, _ := s.aboveLimit(t)
	hint := "start it with: " + command(t.String(), "--approve") + "; or accept the topic as it is with --dismiss"
	s.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.ReadWaits, Cause: n.Cause}, fmt.Sprintf(
		"a re-read of %s (%s) waits for approval, and its topic may be stale: %s; %s", t, size, n.Why, hint))
	s.o.Logger.Warn().Stringer("table", t).Stringer("why", n.Why).Int64("rows", rows).
		Int64("limit", s.o.Selection.RereadLimit).Str("hint", hint).Msg(logmsg.RereadWaits)
}

// HoldDeletes marks a table if deletes of its repair wait for approval.
func (s *Set) HoldDeletes(t sweep.Table, cause string, o sweep.Outcome) {
	var reasons []string
	add := func(n int64, why string) {
		if n > 0 {
			reasons = append(reasons, fmt.Sprintf("%d %s", n, why))
		}
	}
	aboveLimit := fmt.Sprintf("are more than snapshot.delete-limit (%d)", s.o.Sweep.Limits.Deletes)
	if o.Deleted > 0 {
		aboveLimit += fmt.Sprintf(" together with the %d that were sent", o.Deleted)
	}
	add(o.AboveLimit, aboveLimit)
	switch {
	case s.keepsPartitions(t):
		add(o.Kept, "may be rows that source.dropped-partitions keeps")
	case cause == policy.Compacted:
		add(o.Kept, "may be rows that you want to keep, such as those of a former partition")
	default:
		add(o.Kept, "may be rows that --dismiss has kept")
	}
	add(o.Unproven, "may belong to another writer of topic "+t.Topic)
	if len(reasons) == 0 {
		return
	}
	keys, why := o.AboveLimit+o.Kept+o.Unproven, strings.Join(reasons, ", and ")
	hint := "delete them with: " + command(t.String(), "--approve") + "; or keep them with --dismiss"
	s.members.RemoveMarks(t.String(), stale.DeletesWait.Is)
	s.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.DeletesWait, Cause: stale.Cause(cause)}, fmt.Sprintf(
		"the topic of %s may have stale rows, because the deletes of %d keys wait for approval: %s; %s", t, keys, why, hint))
	s.o.Logger.Warn().Stringer("table", t).Int64("keys", keys).Str("why", why).Str("hint", hint).Msg(logmsg.DeletesWait)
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
	case deletes && !s.deletesByComparison(def):
		s.release(def, checkpoint.Repair{Reason: string(deletesMark.Cause), Approved: true})
	case deletes:
		s.members.RemoveMarks(def.String(), stale.DeletesWait.Is)
		s.askAbout(def, tablestate.Need{Cause: deletesMark.Cause, Why: "deletes have waited for approval"})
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
		case stale.LargeTable, stale.ManyRows, stale.LargeTopic:
			continue
		case stale.Failed:
			mark.Cause = questionOf(m).need().Cause
		}
		if !found || policy.Weight(mark.Cause) > policy.Weight(cause) {
			cause, found = mark.Cause, true
		}
	}
	return cause, found
}

func (s *Set) deletesByComparison(def snapshot.Table) bool {
	return s.o.Compare != nil && s.schedule.Wanted(def) && s.differenceFits(def, s.Describe(def))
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
	s.closeQuestion(def)
	s.members.ClearStale(def.String(), stale.ReadWaits, stale.Undecided)
	if r.Approved {
		s.members.RemoveMarks(def.String(), stale.DeletesWait.Is)
	}
	t := s.Describe(def)
	decided := policy.Decide(policy.Admitted, s.facts(def, t, policy.Admitted))
	if !decided.Reads() {
		s.refuseRead(def, t, noTruncate)
		return
	}
	request := s.read(def, t, r, decided, false)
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
		if !policy.Scans(m) { // nothing is left to resume
			s.members.RemoveMarks(t.String(), stale.Paused.Is)
		}
		released := func(mark stale.Mark) bool { return s.releaseIfDue(t, mark.Cause) }
		if policy.NeedsApproval(m) && !slices.ContainsFunc(stale.ReadWaits.Pending(m), released) {
			s.unapproved++
		}
	}
}

// releaseIfDue repeats a comparison that has failed, or starts the work of a table that has come below the limit.
func (s *Set) releaseIfDue(t snapshot.Table, cause stale.Cause) bool {
	_, above := s.aboveLimit(t)
	forSize := cause == stale.LargeTable || cause == stale.ManyRows || cause == stale.LargeTopic
	switch a := s.background.attempts[t.String()]; {
	case forSize && questionOf(s.members.Member(t.String())).approved: // by walrelay recover
		s.releaseComparison(t)
	case cause == stale.Failed && a.polls > 0:
		a.polls--
		s.background.attempts[t.String()] = a
		return false
	case cause == stale.Failed:
		s.members.RemoveMarks(t.String(), holdsComparison)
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

// Dismiss accepts a table's topic as it is. It reports whether the table had a mark, and whether one was about rows
// that the topic may still have. The caller must store that those are kept.
func (s *Set) Dismiss(table string) (dismissed, keeps bool) {
	marks := s.members.Marks(table)
	if len(marks) == 0 {
		return false, false
	}
	var texts []string
	for _, mark := range marks {
		texts = append(texts, mark.Text)
	}
	s.o.Logger.Warn().Str("table", table).Strs("warnings", texts).Msg(logmsg.StaleDismissed)
	s.members.ClearStale(table)
	s.o.OnChange()
	for _, name := range append(s.members.OtherNames(table, s.members.Member(table).OID), table) {
		s.sweeper.Refold(name)
		s.discard(name)
	}
	return true, slices.ContainsFunc(marks, stale.MayMeanExtraRows)
}
