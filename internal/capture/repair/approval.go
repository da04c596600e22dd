package repair

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/capture/stale"
	"github.com/walrelay/walrelay/internal/capture/sweep"
	"github.com/walrelay/walrelay/snapshot"
)

// What waits for an operator is only a mark, and the table is streamed meanwhile. An approval begins a whole new
// repair, so it is right however late it comes.

func command(table, flag string) string {
	return "walrelay snapshot -c FILE --table " + quoting.Shell(table) + " " + flag
}

// askApproval puts off a read above snapshot.reread-limit.
func (s *Set) askApproval(t snapshot.Table, n membership.Need) {
	rows, _ := s.aboveLimit(t)
	if _, known := s.schedule.Progress(t.OID); !known { // or it would be read as a new table
		s.schedule.Set(t, checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone, Rows: rows})
	}
	hint := "start it with: " + command(t.String(), "--approve") + "; or accept the topic as it is with --dismiss"
	s.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.ReadWaits, Cause: n.Cause}, fmt.Sprintf(
		"a re-read of %s (about %d rows) waits for approval, and its topic may be stale: %s; %s", t, rows, n.Why, hint))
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
	if s.o.KeepsPartitions != nil && s.o.KeepsPartitions(snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name}) {
		add(o.Kept, "may be rows that source.dropped-partitions keeps")
	} else {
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

// Approve begins the repair of a table if its read or its deletes wait for approval, and reports whether they did.
func (s *Set) Approve(def snapshot.Table) bool {
	m := s.members.Member(def.String())
	readMark, read := stale.ReadWaits.FirstPending(m)
	deletesMark, deletes := stale.DeletesWait.FirstPending(m)
	if read || deletes {
		s.release(def, checkpoint.Repair{Reason: string(cmp.Or(readMark.Cause, deletesMark.Cause)), Approved: deletes})
	}
	return read || deletes
}

func (s *Set) release(def snapshot.Table, r checkpoint.Repair) {
	s.members.RemoveMarks(def.String(), stale.ReadWaits.Is)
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

// releaseShrunk starts the waiting reads of the tables that have come below the limit.
func (s *Set) releaseShrunk() {
	s.unapproved = 0
	for _, t := range s.schedule.Published {
		m := s.members.Member(t.String())
		if !policy.NeedsApproval(m) {
			continue
		}
		mark, read := stale.ReadWaits.FirstPending(m)
		_, above := s.aboveLimit(t)
		needsNoApproval := !above && s.schedule.Wanted(t)
		if read && needsNoApproval {
			s.release(t, checkpoint.Repair{Reason: string(mark.Cause)})
		} else {
			s.unapproved++
		}
	}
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
	for _, name := range append(s.members.OtherNames(table, s.members.Member(table).OID), table) {
		s.sweeper.Refold(name)
	}
	return true, slices.ContainsFunc(marks, func(m checkpoint.StaleMark) bool { return !stale.Expired.Is(m) })
}
