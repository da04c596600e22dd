package repair

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// This file decides what follows from the result of a comparison.

// The kinds of audit.Result.Differences.
const missing, extra, differing = "missing", "extra", "differing"

const (
	notComparable = "source.skip leaves out inserts or updates, so no comparison can tell"
	// quickAttempts is how often a comparison is tried before the status asks. The pause after that begins with
	// retryPolls, which is a minute, and doubles maxDoublings times.
	quickAttempts, retryPolls, maxDoublings = 3, 12, 10
)

// attempts is what a process remembers of a table's earlier comparisons.
type attempts struct {
	failed      int
	polls       int   // until the next one
	differences int64 // of the last one, which could not list them all
}

func (c *comparison) differences() int64 {
	found := c.result.Differences
	return found[missing] + found[extra] + found[differing]
}

func (s *Set) conclude(c *comparison) {
	t, r := c.table, &c.result
	switch {
	case r.TooLarge:
		s.askToCompare(t, c.question, stale.ManyRows, r.Problem)
	case r.Problem != "":
		s.failed(c, r.Problem)
	case t.Outbox && c.differences()+r.Unchecked > 0:
		s.giveUp(t, c.question, "rows have no event")
	case t.Outbox:
		s.finish(c)
	default:
		s.concludeTable(c)
	}
}

func (s *Set) concludeTable(c *comparison) {
	t, r := c.table, &c.result
	reported := s.concludeRemovals(c)
	s.leaveUnrelated(c)
	switch {
	case reported && len(c.needs) == 0:
		s.closeQuestion(t)
	case c.differences() == 0 && !r.Unfit:
		s.finish(c)
	case !c.found && c.onlyAbout(stale.WhyEarlyRecords, stale.WhyEarlyRowsGone):
		// DROP TABLE a_2025 explains the difference too, and has a rule of its own.
		s.closeQuestion(t)
		s.members.MarkDueAfterPoll(t, tablestate.Need{Cause: stale.Unaccounted, Why: stale.WhyEarlyUnequal}, s.o.Received())
	default:
		if why := s.whyWhole(c); why != "" {
			s.readInstead(c, why)
		} else {
			s.sendDifference(c)
		}
	}
}

// concludeRemovals ends the doubts about partitions, and reports whether they were founded, or may be. Only an extra
// key proves that.
func (s *Set) concludeRemovals(c *comparison) (reported bool) {
	r, name := &c.result, c.table.String()
	s.members.RemoveMarks(name, stale.RemovalDoubt.Is)
	for _, removal := range c.removals {
		if r.Differences[extra] > 0 {
			s.o.OnRemoved(c.table, removal)
			reported = true
		} else if r.Expired || r.Unproven+r.Kept > 0 {
			s.o.OnUndecided(c.table, removal)
			reported = true
		}
	}
	c.removals, c.member.Marks = nil, s.members.Member(name).Marks
	return reported
}

// leaveUnrelated removes the differences from a result that its needs cannot have caused.
func (s *Set) leaveUnrelated(c *comparison) {
	r := &c.result
	if c.need().Cause == policy.Partition {
		delete(r.Differences, missing)
		delete(r.Differences, differing)
		r.Keys, r.Unchecked, r.Unfit = nil, 0, r.Unfit && c.found
	}
	if c.lacksOnlyLargeValues() {
		delete(r.Differences, extra)
		r.Gone = nil
	}
	// DROP TABLE a_2025, with its warning; ALTER TABLE a ALTER n TYPE bigint
	explained := stale.Partition.IsPending(c.member) || stale.Child.IsPending(c.member)
	if explained && !c.lost && r.Differences[missing] == 0 && r.Differences[extra] > 0 {
		r.Kept, r.Gone = r.Kept+r.Differences[extra], nil
		delete(r.Differences, extra)
	}
}

// whyWhole returns why a table that differs from its topic is sent whole, or "".
func (s *Set) whyWhole(c *comparison) string {
	r := &c.result
	rows, unsent := r.TableRows, r.Differences[missing]+r.Differences[differing]
	if c.has(policy.Rewrite) { // DDL treats the rows without a record like the others
		rows -= r.Unchecked
	}
	// See policy.ChangesKeys. The former key of a missing row may also be among those that were not listed.
	hidesFormerKeys := r.Differences[missing] > 0 && r.Kept+r.Unproven > 0
	hasFormerKeys := r.Differences[extra] > 0 || hidesFormerKeys
	mayChangeKeys := c.has(policy.Rewrite) || c.has(policy.Key)
	def, _ := s.schedule.Table(c.table.OID)
	switch {
	case policy.MostDiffer(unsent, rows):
		return "most rows differ"
	case r.Unfit, mayChangeKeys && hasFormerKeys:
		return "its keys may have changed"
	case !s.schedule.Wanted(def), !s.differenceFits(def, s.Describe(def)), unsent > 0 && len(r.Keys)+len(r.Gone) == 0:
		return "its rows cannot be sent one by one"
	}
	return ""
}

// readInstead replaces a comparison, which has passed the limit, by a read of the whole table.
func (s *Set) readInstead(c *comparison, why string) {
	def, _ := s.schedule.Table(c.table.OID)
	s.closeQuestion(def)
	if s.onlyValuesDiffer(def, c) {
		s.resend(def)
	} else if !s.readWhole(def, c.need(), c.deletesApproved) {
		return
	}
	s.announceOnce(c)
	s.o.Logger.Info().Stringer("table", def).Str("why", why).Msg(logmsg.TableReadWhole)
}

// announceOnce logs and counts the repair that a doubt has turned into.
func (s *Set) announceOnce(c *comparison) {
	if !c.found && !c.announced {
		s.announce(c.table, c.need())
	}
	c.announced = true
}

// failed ends an attempt that has brought no answer. The table is never sent because of that, unless its topic may not
// be read at all.
func (s *Set) failed(c *comparison, problem string) {
	t, name := c.table, c.table.String()
	s.o.Logger.Warn().Str("error", problem).Stringer("table", t).Msg(logmsg.ComparisonFailed)
	s.discard(name)
	a := s.background.attempts[name]
	a.failed++
	a.polls = retryPolls << min(max(a.failed-quickAttempts, 0), maxDoublings)
	s.background.attempts[name] = a
	switch {
	case a.failed < quickAttempts && !c.result.Forbidden:
	case t.Outbox, len(c.needs) == 0, c.isPrecaution():
		s.giveUp(t, c.question, problem)
	case c.result.Forbidden && c.need().Cause == policy.Partition: // no read can remove the rows
		s.closeQuestion(t)
		s.markUnswept(s.Describe(t), string(sweep.Forbidden))
	case c.result.Forbidden:
		s.readInstead(c, string(sweep.Forbidden))
	default:
		s.members.MarkStale(name, t.OID, stale.Mark{Kind: stale.ReadWaits, Cause: stale.Failed}, fmt.Sprintf(
			"%s cannot be compared with its topic: %s; walrelay tries again later; or %s", t, problem, wholeReadHint(t)))
		s.o.OnChange()
	}
}

// giveUp ends a question without an answer.
func (s *Set) giveUp(t snapshot.Table, q question, why string) {
	s.closeQuestion(t)
	for _, removal := range q.removals {
		s.o.OnUndecided(t, removal)
	}
	q.removals = nil
	switch {
	case len(q.needs) == 0:
	case t.Outbox:
		for _, partitions := range q.needs {
			s.o.OnUnsent(t, string(partitions.Why))
		}
	case q.isPrecaution():
		s.warnOfEarlyRisk(t)
	default:
		s.markUndecided(t, q.need(), why)
	}
}

func wholeReadHint(t snapshot.Table) string {
	return "send the whole table with: " + command(t.String(), "--approve") + "; or accept the topic with --dismiss"
}

// markUndecided leaves it to the operator whether a table is sent whole.
func (s *Set) markUndecided(t snapshot.Table, n tablestate.Need, why string) {
	s.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Undecided, Cause: n.Cause},
		fmt.Sprintf("the topic of %s may be stale (%s), and %s; %s", t, n.Why, why, wholeReadHint(t)))
	s.o.Logger.Warn().Stringer("table", t).Str("why", why).Str("hint", wholeReadHint(t)).Msg(logmsg.RepairUndecided)
}
