package repair

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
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

func (cs *comparisons) conclude(c *comparison) {
	t, r := c.table, &c.result
	switch {
	case r.TooLarge:
		cs.askToCompare(t, c.question, stale.ManyRows, r.Problem)
	case r.Problem != "":
		cs.failed(c, r.Problem)
	case t.Outbox && c.differences()+r.Unchecked > 0:
		cs.giveUp(t, c.question, "rows have no event")
	case t.Outbox:
		cs.finish(c)
	default:
		cs.concludeTable(c)
	}
}

func (cs *comparisons) concludeTable(c *comparison) {
	t, r := c.table, &c.result
	reported := cs.concludeRemovals(c)
	cs.leaveUnrelated(c)
	switch {
	case reported && len(c.needs) == 0:
		cs.closeQuestion(t)
	case c.differences() == 0 && !r.Unfit:
		if c.missed && cs.tables.keepsRows() { // the keys of missed deletes stay, as they do when a difference is sent
			cs.members.RepairedAsOf(t.String(), c.began)
		}
		cs.finish(c)
	case !c.found && c.onlyAbout(stale.WhyEarlyRecords, stale.WhyEarlyRowsGone):
		// DROP TABLE a_2025 explains the difference too, and has a rule of its own.
		cs.closeQuestion(t)
		cs.members.MarkDueAfterPoll(t, tablestate.Need{Cause: stale.Unaccounted, Why: stale.WhyEarlyUnequal}, cs.received())
	default:
		cs.repair(c)
	}
}

// concludeRemovals ends the doubts about partitions, and reports whether they were founded, or may be. Only an extra
// key proves that.
func (cs *comparisons) concludeRemovals(c *comparison) (reported bool) {
	r, name := &c.result, c.table.String()
	cs.members.RemoveMarks(name, stale.RemovalDoubt.Is)
	for _, removal := range c.removals {
		if r.Differences[extra] > 0 {
			cs.report.onRemoved(c.table, removal)
			reported = true
		} else if r.Expired || r.Unproven+r.Kept > 0 {
			cs.report.onUndecided(c.table, removal)
			reported = true
		}
	}
	c.removals, c.member.Marks = nil, cs.members.Member(name).Marks
	return reported
}

// leaveUnrelated removes the differences from a result that its needs cannot have caused.
func (cs *comparisons) leaveUnrelated(c *comparison) {
	r := &c.result
	if c.need().Cause == tablestate.CausePartition {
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

// repair sends the difference, or replaces a comparison, which has passed the limit, by a read of the whole table.
func (cs *comparisons) repair(c *comparison) {
	def, _ := cs.schedule.Table(c.table.OID)
	v := cs.extentOf(def, c.question, &c.result)
	if v.extent == theDifference {
		cs.sendDifference(c)
		return
	}
	cs.closeQuestion(def)
	if v.extent == resend {
		cs.whole.resend(def)
	} else if !cs.whole.readWhole(def, c.need(), c.deletesApproved) {
		return
	}
	cs.announceOnce(c)
	cs.log.Info().Stringer("table", def).Str("why", v.why).Msg(logmsg.TableReadWhole)
}

// announceOnce logs and counts the repair that a doubt has turned into.
func (cs *comparisons) announceOnce(c *comparison) {
	if !c.found && !c.announced {
		cs.report.announce(c.table, c.need())
	}
	c.announced = true
}

// failed ends an attempt that has brought no answer. The table is never sent because of that, unless its topic may not
// be read at all.
func (cs *comparisons) failed(c *comparison, problem string) {
	t, name := c.table, c.table.String()
	cs.log.Warn().Str("error", problem).Stringer("table", t).Msg(logmsg.ComparisonFailed)
	cs.discard(name)
	a := cs.background.attempts[name]
	a.failed++
	a.polls = retryPolls << min(max(a.failed-quickAttempts, 0), maxDoublings)
	cs.background.attempts[name] = a
	switch {
	case a.failed < quickAttempts && !c.result.Forbidden:
	case t.Outbox, len(c.needs) == 0, c.isPrecaution():
		cs.giveUp(t, c.question, problem)
	case c.result.Forbidden && c.need().Cause == tablestate.CausePartition: // no read can remove the rows
		cs.closeQuestion(t)
		cs.report.markUnswept(cs.tables.Describe(t), string(sweep.Forbidden))
	case c.result.Forbidden:
		cs.repair(c)
	default:
		mark := stale.Mark{Kind: stale.ReadWaits, Cause: stale.Failed, Remedy: stale.RetryOrApprove}
		cs.members.AwaitApproval(t, mark, fmt.Sprintf("%s cannot be compared with its topic: %s", t, problem))
		cs.onChange()
	}
}

// retryIfDue counts a poll of the pause after a failed comparison, and reports whether that pause is over.
func (cs *comparisons) retryIfDue(table string) bool {
	if a := cs.background.attempts[table]; a.polls > 0 {
		a.polls--
		cs.background.attempts[table] = a
		return false
	}
	cs.members.RemoveMarks(table, holdsComparison)
	return true
}

// giveUp ends a question without an answer.
func (cs *comparisons) giveUp(t snapshot.Table, q question, why string) {
	cs.closeQuestion(t)
	for _, removal := range q.removals {
		cs.report.onUndecided(t, removal)
	}
	q.removals = nil
	switch {
	case len(q.needs) == 0:
	case t.Outbox:
		for _, partitions := range q.needs {
			cs.report.onUnsent(t, string(partitions.Why))
		}
	case q.isPrecaution():
		cs.report.warnOfEarlyRisk(t)
	default:
		cs.report.markUndecided(t, q.need(), why)
	}
}

// askToCompare puts off a comparison above snapshot.reread-limit.
func (cs *comparisons) askToCompare(t snapshot.Table, q question, cause stale.Cause, size string) {
	if q.isPrecaution() {
		cs.giveUp(t, q, size)
		return
	}
	cs.discard(t.String())
	cs.report.markWaiting(t, tablestate.Need{Cause: cause, Why: q.need().Why}, size)
	cs.onChange()
}
