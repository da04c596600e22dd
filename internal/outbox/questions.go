package outbox

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// Questions makes an insert that may be a copy wait for the operator's answer (DESIGN.md, "Copied rows").
type Questions struct {
	Send  map[string]bool // by entry: marked-inserts is send
	After connector.AfterPolicies
	// Answer returns a *undelivered.WaitError if the operator has given none.
	Answer func(extras.FailedEvent) (send bool, err error)
	State  CopyState

	tables map[uint32]*questioned
	leaves map[uint32]bool // the partitions that have had a change
}

// CopyState is what the checkpoint knows about copies. *tablestate.Outboxes implements it.
type CopyState interface {
	Replaced(table string, oid uint32) uint32
	SetSender(table string, oid uint32)
	SetChangesRows(table string)
	Asked(table string) string
	Ask(table, question string)
	LeaveOut(table string, rows checkpoint.LeftOut, extends bool)
}

// questioned is the state of one outbox table.
type questioned struct {
	former uint32 // the outbox that it replaces, up to the transaction of its first event
	run    string // the reason of the last rows that were left out, unless such a row was sent since

	// The rest is about one transaction.
	commit  checkpoint.LSN
	leaves  []uint32 // the partitions whose first change is its insert, until they are looked up
	checked bool     // whether it may have copied the rows of former
	settled bool     // one of its rows is the first event after former
	doubt   string   // the reason that applies to all its further rows
	answers map[string]Fate
}

// of returns the state of the table of c, in the transaction of c.
func (q *Questions) of(c *replication.Change) *questioned {
	s := q.tables[c.Relation.OID]
	if s == nil {
		if q.tables == nil {
			q.tables, q.leaves = map[uint32]*questioned{}, map[uint32]bool{}
		}
		s = &questioned{former: q.State.Replaced(nameOf(c), c.Relation.OID)}
		q.tables[c.Relation.OID] = s
	}
	if s.commit != c.Txn.CommitLSN {
		if s.settled {
			s.former = 0
		}
		*s = questioned{former: s.former, run: s.run, commit: c.Txn.CommitLSN}
	}
	return s
}

func nameOf(c *replication.Change) string { return c.Relation.Schema + "." + c.Relation.Name }

// Observe must see every change of the stream, also a move and one that was delivered before. m may be nil.
func (m *Inserts) Observe(c *replication.Change) {
	if m == nil || c.Leaf == nil || m.Router.OutboxEntry(c.Relation) == nil {
		return
	}
	s := m.Questions.of(c)
	if c.Op == replication.OpCreate && !m.Questions.leaves[c.Leaf.OID] {
		s.leaves = append(s.leaves, c.Leaf.OID)
	}
	m.Questions.leaves[c.Leaf.OID] = true
}

// ask returns the fate of an insert that the file does not skip. marked means that it has a real mark.
func (m *Inserts) ask(ctx context.Context, t *insertedTable, c *replication.Change, marked bool) (Fate, error) {
	q, s := m.Questions, m.Questions.of(c)
	reason, err := m.suspect(ctx, t, s, c, marked)
	if err != nil {
		return Sent, err
	}
	fate, answered := s.answers[reason]
	if reason != "" && !answered {
		id, isEvent := m.Router.EventID(c)
		if !isEvent {
			return Sent, nil
		}
		if fate, err = m.answer(t, s, c, reason, id); err != nil {
			return Sent, err
		}
	}
	if fate == LeftOut {
		return LeftOut, nil
	}
	if s.run != undelivered.CopyMarked || marked {
		s.run = ""
	}
	if s.former != 0 && !s.settled {
		s.settled = true
		q.State.SetSender(nameOf(c), c.Relation.OID)
	}
	return Sent, nil
}

// suspect returns why an insert may be a copy, or "". A mark comes first, because its answer leaves new rows alone.
func (m *Inserts) suspect(
	ctx context.Context, t *insertedTable, s *questioned, c *replication.Change, marked bool,
) (reason string, err error) {
	if marked && !glob.Value(m.Questions.Send, t.Entry) {
		if sure, err := m.isSureOfMark(ctx, t, c.Txn); sure || err != nil {
			return undelivered.CopyMarked, err
		}
	}
	isUndecidedReplacement := s.doubt == "" && s.former != 0
	if isUndecidedReplacement && (!s.checked || t.isOld(c)) { // a copy need not begin with its oldest row
		s.checked = true
		s.doubt, err = m.lookUp(ctx, t, c, undelivered.CopyReplacement, func(ctx context.Context) (bool, error) {
			return m.mayCopyFormer(ctx, t, c, s.former)
		})
		if s.doubt != "" && s.settled { // the next session asks about the whole transaction
			s.settled = false
			m.Questions.State.SetSender(nameOf(c), s.former)
		}
	}
	if s.doubt == "" && len(s.leaves) > 0 && err == nil {
		s.doubt, err = m.lookUp(ctx, t, c, undelivered.CopyPartition, func(ctx context.Context) (bool, error) {
			return createdBesideDefault(ctx, m.Conn, c, s.leaves)
		})
		s.leaves = nil
	}
	return s.doubt, err
}

// answer returns and records the operator's answer for the rest of the transaction of c.
func (m *Inserts) answer(t *insertedTable, s *questioned, c *replication.Change, reason, id string) (Fate, error) {
	send, err := m.Questions.Answer(undelivered.Copy(t.Entry, id, reason, c.Txn.CommitLSN))
	if err != nil {
		return Sent, err
	}
	fate := Sent
	if !send {
		fate = LeftOut
		m.Questions.leaveOut(t, c, reason)
	}
	if t.skippedLog.Allow(c.Txn.CommitTime) {
		m.Logger.Info().Str("table", t.Entry).Stringer("commit_lsn", s.commit).Str("reason", reason).Bool("sent", send).
			Msg("following the operator's answer about outbox rows that may be copies")
	}
	s.remember(reason, fate)
	return fate, nil
}

func (s *questioned) remember(reason string, fate Fate) {
	if s.answers == nil {
		s.answers = map[string]Fate{}
	}
	s.answers[reason] = fate
}

// leaveOut stores that the rows with a reason are no events, from c to the end of its transaction.
func (q *Questions) leaveOut(t *insertedTable, c *replication.Change, reason string) {
	s := q.of(c)
	rows := checkpoint.LeftOut{
		OID: c.Relation.OID, From: changeID(c), To: checkpoint.ChangeID{CommitLSN: s.commit + 1},
		Marked: reason == undelivered.CopyMarked,
	}
	q.State.LeaveOut(t.Entry, rows, s.run == reason)
	s.run = reason
}

// skipped stores what marked-inserts: skip has done with the marked row of c. q may be nil.
func (q *Questions) skipped(t *insertedTable, c *replication.Change, skip bool) {
	if q == nil {
		return
	}
	switch s := q.of(c); {
	case !skip:
		s.run = ""
	case s.answers[undelivered.CopyMarked] != SkippedMark:
		q.leaveOut(t, c, undelivered.CopyMarked)
		s.remember(undelivered.CopyMarked, SkippedMark)
	}
}
