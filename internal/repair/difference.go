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

func (s *Set) sendDifference(c *comparison) {
	s.announceOnce(c)
	s.members.RepairedAsOf(c.table.String(), c.began)
	if len(c.result.Gone) == 0 {
		s.sendRows(c)
		return
	}
	c.phase = deleting
	s.deleter.Delete(s.Describe(c.table), sweep.Found{
		Records: c.result.Gone, Read: c.result.Read, AllOwn: c.result.AllOwn, TopicID: c.topic.ID,
		Reason: string(c.need().Cause), Approved: c.deletesApproved,
	})
}

// sendRows passes the next keys to the Merger once it is done with the last, and ends the repair after them.
func (s *Set) sendRows(c *comparison) {
	c.phase = sending
	switch r := &c.result; {
	case s.o.Keys.ReadsKeys(c.table), s.schedule.Unfinished(c.table.OID):
	case len(r.Keys) > 0:
		def, _ := s.schedule.Table(c.table.OID)
		s.o.Keys.ReadKeys(def, r.Key, r.Keys.Take(len(r.Key)))
		s.awaitPolls(1) // the read waits for the running transactions, which a poll looks up
	case r.More:
		s.compareRest(c)
	default:
		s.finish(c)
	}
}

// continueRows keeps the Merger supplied with keys.
func (s *Set) continueRows() {
	for _, c := range s.background.comparisons {
		if r := &c.result; c.phase == sending && len(r.Keys) > 0 {
			s.o.Keys.AddKeys(c.table, r.Key, func() [][]string { return r.Keys.Take(len(r.Key)) })
		}
	}
}

// compareRest has the differences found that did not fit in memory, as long as they become fewer.
func (s *Set) compareRest(c *comparison) {
	name := c.table.String()
	if before := s.background.attempts[name].differences; before > 0 && c.differences() >= before {
		s.giveUp(c.table, c.question, "single records have not repaired it")
		return
	}
	s.background.attempts[name] = attempts{differences: c.differences()}
	s.discard(name)
}

// finish ends a comparison whose difference is sent. Whatever is not known becomes a new mark.
func (s *Set) finish(c *comparison) {
	r, t := &c.result, s.Describe(c.table)
	s.closeQuestion(c.table)
	if c.missed { // it has looked for every kind of difference, so it answers for the older warnings too
		s.members.RemoveMarks(t.String(), stale.IsAboutTable)
		s.members.RepairDone(t.String())
	}
	switch {
	case c.differences() > 0:
		s.o.Logger.Info().Stringer("table", t).Str("reason", string(c.need().Cause)).Int64("rows", c.rows).
			Int64("deletes", c.swept.Deleted).Msg(logmsg.DifferenceSent)
	case r.Unchecked == 0:
		s.members.FormerKeysGone(t.String(), c.member.FormerKeyTypes)
		s.o.Logger.Info().Stringer("table", t).Msg(logmsg.TableUnchanged)
	}
	if r.Unchecked > 0 {
		s.giveUp(c.table, c.question, fmt.Sprintf(
			"%d rows have no record to compare with, because of retention or snapshot.rows", r.Unchecked))
	}
	s.HoldDeletes(t, string(c.need().Cause), c.swept)
	if c.swept.Obstacle != sweep.NoObstacle {
		s.markUnswept(t, string(c.swept.Obstacle))
	}
	hasLostRows, expired := c.lost || len(r.Gone) > 0, r.Expired || len(c.swept.Expiry) > 0
	if !hasLostRows || s.keepsRows() {
		return
	}
	if expired {
		s.markExpired(t)
	}
	if c.lost && c.swept.DeletedAll() {
		s.endDismissal(t)
	}
}

// sendingOf returns the comparison whose rows the Merger reads, or nil.
func (s *Set) sendingOf(oid uint32) *comparison {
	for _, c := range s.background.comparisons {
		if c.table.OID == oid && c.phase == sending {
			return c
		}
	}
	return nil
}

// ClaimsRow reports whether a row that was read belongs to a difference, and counts it if so. That includes the rows of
// a read that completes the stream's, because that read takes over the keys.
func (s *Set) ClaimsRow(oid uint32) bool {
	c := s.sendingOf(oid)
	if c != nil {
		c.rows++
	}
	return c != nil
}

// Yield must precede a read that completes rows of the stream. That read replaces the one of a difference, whose keys
// are therefore taken back.
func (s *Set) Yield(t snapshot.Table) {
	s.Follow()
	if c := s.sendingOf(t.OID); c != nil {
		for _, text := range slices.Concat(s.o.Keys.KeysLeft(t)...) {
			c.result.Keys = fold.AppendBytes(c.result.Keys, []byte(text))
		}
	}
}

// Interrupt ends a table's comparison, or the sending of its difference, as a failed attempt. It reports whether there
// was one.
func (s *Set) Interrupt(t snapshot.Table, why string) bool {
	c := s.background.comparisons[t.String()]
	if c != nil {
		s.failed(c, why)
	}
	return c != nil
}

// deleteHost is the sweep.Host for the extra keys of comparisons.
type deleteHost struct{ *Set }

// StoreRepair implements sweep.Host. Only the read that must follow the delete of a former key is stored, as a mark.
func (h deleteHost) StoreRepair(t sweep.Table, r *checkpoint.Repair) {
	if r.Again {
		h.members.MarkDue(h.background.comparisons[t.String()].table, tablestate.Need{
			Cause: policy.Key, Why: stale.WhyKeyBytes,
		})
	}
}

// Reading implements sweep.Host.
func (h deleteHost) Reading(t sweep.Table) bool {
	return !h.compares(h.background.comparisons[t.String()].table) || h.siblingResends(t)
}

// Swept implements sweep.Host.
func (h deleteHost) Swept(t sweep.Table, _ checkpoint.Repair, o sweep.Outcome) {
	c := h.background.comparisons[t.String()]
	c.swept, c.phase = o, sending
}
