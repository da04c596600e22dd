package repair

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// This file sends what a comparison has found, as the audit does: first the deletes, and then the rows.

// KeyReader has single rows sent. See audit.Host.
type KeyReader interface {
	ReadKeys(t snapshot.Table, columns []string, keys [][]string)
	ReadsKeys(t snapshot.Table) bool
	// AddKeys adds the result of next to that read if it runs low. A new read would wait for the running transactions.
	AddKeys(t snapshot.Table, columns []string, next func() [][]string)
	// KeysLeft returns the keys of ReadKeys that are not sent yet.
	KeysLeft(t snapshot.Table) [][]string
}

func (cs *comparisons) sendDifference(c *comparison) {
	cs.announceOnce(c)
	cs.members.RepairedAsOf(c.table.String(), c.began)
	if len(c.result.Gone) == 0 {
		cs.sendRows(c)
		return
	}
	c.phase = deleting
	cs.deleter.Delete(cs.tables.Describe(c.table), sweep.Found{
		Records: c.result.Gone, Read: c.result.Read, AllOwn: c.result.AllOwn, TopicID: c.topic.ID,
		Reason: string(c.need().Cause), Approved: c.deletesApproved,
	})
}

// sendRows passes the next keys to the Merger once it is done with the last, and ends the repair after them.
func (cs *comparisons) sendRows(c *comparison) {
	c.phase = sending
	switch r := &c.result; {
	case cs.keys.ReadsKeys(c.table), cs.schedule.Unfinished(c.table.OID):
	case len(r.Keys) > 0:
		def, _ := cs.schedule.Table(c.table.OID)
		cs.keys.ReadKeys(def, r.Key, r.Keys.Take(len(r.Key)))
		cs.awaitPolls(1) // the read waits for the running transactions, which a poll looks up
	case r.More:
		cs.compareRest(c)
	default:
		cs.finish(c)
	}
}

// continueRows keeps the Merger supplied with keys.
func (cs *comparisons) continueRows() {
	for _, c := range cs.background.comparisons {
		if r := &c.result; c.phase == sending && len(r.Keys) > 0 {
			cs.keys.AddKeys(c.table, r.Key, func() [][]string { return r.Keys.Take(len(r.Key)) })
		}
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
		cs.members.RemoveMarks(t.String(), stale.IsAboutTable)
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
		if c.table.OID == oid && c.phase == sending {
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
		for _, text := range slices.Concat(cs.keys.KeysLeft(t)...) {
			c.result.Keys = fold.AppendBytes(c.result.Keys, []byte(text))
		}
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

// deleteHost is the sweep.Host for the extra keys of comparisons.
type deleteHost struct{ cs *comparisons }

// StoreRepair implements sweep.Host. Only the read that must follow the delete of a former key is stored, as a mark.
func (h deleteHost) StoreRepair(t sweep.Table, r *checkpoint.Repair) {
	if r.Again {
		h.cs.members.MarkDue(h.cs.background.comparisons[t.String()].table, tablestate.Need{
			Cause: policy.Key, Why: stale.WhyKeyBytes,
		})
	}
}

// Reading implements sweep.Host.
func (h deleteHost) Reading(t sweep.Table) bool {
	return !h.cs.compares(h.cs.background.comparisons[t.String()].table) || h.cs.whole.siblingResends(t)
}

// Swept implements sweep.Host.
func (h deleteHost) Swept(t sweep.Table, _ checkpoint.Repair, o sweep.Outcome) {
	c := h.cs.background.comparisons[t.String()]
	c.swept, c.phase = o, sending
}

// Keeps implements sweep.Host.
func (h deleteHost) Keeps(t sweep.Table) bool { return h.cs.tables.Keeps(t) }

// Obstructed implements sweep.Host.
func (h deleteHost) Obstructed(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) {
	h.Swept(t, r, sweep.Outcome{Obstacle: why})
}
