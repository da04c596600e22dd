package repair

import (
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// This file passes what a comparison has found to the Sender, and ends the marks once that is sent.

func (cs *comparisons) sendDifference(c *comparison) {
	cs.announceOnce(c)
	cs.members.RepairedAsOf(c.table.String(), c.began)
	r := &c.result
	c.step, c.difference = sending, &sweep.Difference{
		Table: c.table, Key: r.Key, Rows: &r.Keys,
		Extra: sweep.Found{
			Records: r.Gone, Read: r.Read, AllOwn: r.AllOwn, TopicID: c.topic.ID,
			Reason: string(c.need().Cause), Approved: c.deletesApproved,
		},
		Waits: func(t sweep.Table) bool { return !cs.compares(c.table) || cs.whole.siblingResends(t) },
		OnFormerKey: func() {
			cs.members.MarkDue(c.table, tablestate.Need{Cause: tablestate.CauseKey, Why: stale.WhyKeyBytes})
		},
		OnDeleted: func(_ sweep.Table, o sweep.Outcome) { c.swept = o },
	}
	cs.sender.Start(c.difference)
	cs.sendRows(c)
}

// sendRows continues a difference, and ends the comparison after its last row.
func (cs *comparisons) sendRows(c *comparison) {
	if cs.schedule.Unfinished(c.table.OID) { // a read that completes rows of the stream has the Merger
		return
	}
	def, _ := cs.schedule.Table(c.table.OID)
	switch ordered, done := cs.sender.Continue(c.difference, def); {
	case ordered:
		cs.awaitPolls(1) // the read waits for the running transactions, which a poll looks up
	case done && c.result.More:
		cs.compareRest(c)
	case done:
		cs.finish(c)
	}
}

// continueRows keeps the Merger supplied with keys.
func (cs *comparisons) continueRows() {
	for _, c := range cs.background.comparisons {
		cs.sender.Supply(c.difference)
	}
}

// compareRest has the differences found that did not fit in memory, as long as they become fewer.
func (cs *comparisons) compareRest(c *comparison) {
	name := c.table.String()
	if before := cs.background.attempts[name].differences; before > 0 && c.differences() >= before {
		cs.giveUp(c.table, c.question, "single records have not repaired it")
		return
	}
	cs.background.attempts[name] = attempts{differences: c.differences()}
	cs.discard(name)
}

// finish ends a comparison whose difference is sent. Whatever is not known becomes a new mark.
func (cs *comparisons) finish(c *comparison) {
	r, t := &c.result, cs.tables.Describe(c.table)
	cs.closeQuestion(c.table)
	if c.missed { // it has looked for every kind of difference, so it answers for the older warnings too
		cs.members.RemoveMarks(t.String(), func(m checkpoint.StaleMark) bool {
			return stale.IsAboutTable(m) && !stale.Expired.Is(m) // those keys are not in the topic
		})
		cs.members.RepairDone(t.String())
	}
	switch {
	case c.differences() > 0:
		cs.log.Info().Stringer("table", t).Str("reason", string(c.need().Cause)).Int64("rows", c.rows).
			Int64("deletes", c.swept.Deleted).Msg(logmsg.DifferenceSent)
	case r.Unchecked == 0:
		cs.members.FormerKeysGone(t.String(), c.member.FormerKeyTypes)
		cs.log.Info().Stringer("table", t).Msg(logmsg.TableUnchanged)
	}
	if r.Unchecked > 0 {
		cs.giveUp(c.table, c.question, fmt.Sprintf(
			"%d rows have no record to compare with, because of retention or snapshot.rows", r.Unchecked))
	}
	cs.report.holdDeletes(t, string(c.need().Cause), c.swept)
	if c.swept.Obstacle != sweep.NoObstacle {
		cs.report.markUnswept(t, string(c.swept.Obstacle))
	}
	hasLostRows, expired := c.lost || len(r.Gone) > 0, r.Expired || len(c.swept.Expiry) > 0
	if !hasLostRows || cs.tables.keepsRows() {
		return
	}
	if expired {
		cs.report.markExpired(t)
	}
	if c.lost && c.swept.DeletedAll() {
		cs.report.endDismissal(t)
	}
}

// sendingOf returns the comparison whose rows the Merger reads, or nil.
func (cs *comparisons) sendingOf(oid uint32) *comparison {
	for _, c := range cs.background.comparisons {
		if c.table.OID == oid && c.difference.SendsRows() {
			return c
		}
	}
	return nil
}

// claimsRow reports whether a row that was read belongs to a difference, and counts it if so. That includes the rows of
// a read that completes the stream's, because that read takes over the keys.
func (cs *comparisons) claimsRow(oid uint32) bool {
	c := cs.sendingOf(oid)
	if c != nil {
		c.rows++
	}
	return c != nil
}

// yield takes back the keys of a difference from the Merger.
func (cs *comparisons) yield(t snapshot.Table) {
	if c := cs.sendingOf(t.OID); c != nil {
		cs.sender.TakeBack(c.difference)
	}
}

// interrupt ends a table's comparison, or the sending of its difference, as a failed attempt. It reports whether there
// was one.
func (cs *comparisons) interrupt(t snapshot.Table, why string) bool {
	c := cs.background.comparisons[t.String()]
	if c != nil {
		cs.failed(c, why)
	}
	return c != nil
}
