package capture

import (
	"context"
	"errors"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// ErrBacklogFirst ends a session before an event that would overtake pending rows of its outbox. The earlier
// transactions must be delivered. The next session pauses the stream for those rows, as a first start does.
var ErrBacklogFirst = errors.New("the pending rows of an outbox must precede its new events")

// writersWait is how long the start of a session waits for the open transactions that have written to new outboxes.
const writersWait = time.Second

// beginnings keeps the backlog of each outbox ahead of its streamed events (DESIGN, invariant 12).
type beginnings struct {
	parts
	beside   map[uint32]bool // the tables that may have a backlog; false if it pauses the stream
	deadline time.Time       // of writersWait
}

// plan returns how the backlog of an outbox table with progress p is read.
func (b *beginnings) plan(ctx context.Context, t snapshot.Table, p checkpoint.TableProgress) (Backlog, error) {
	if b.deadline.IsZero() {
		b.deadline, b.beside = time.Now().Add(writersWait), map[uint32]bool{}
	}
	if scripted := b.o.Planner.ScriptedBacklog; scripted != nil {
		return scripted(t), nil
	}
	return b.o.Planner.planBacklog(ctx, t, p, b.deadline)
}

// add gives a table with a backlog to the Merger.
func (b *beginnings) add(backlog Backlog, p checkpoint.TableProgress) {
	oid, planner, merger := backlog.Table.OID, b.o.Planner, b.merger
	rangesAreRead := p.State == checkpoint.TableReading && len(p.Ranges) == 0
	if backlog.Empty || rangesAreRead {
		delete(b.o.State.backlogFirst, oid)
	}
	holds := b.o.State.backlogFirst[oid]
	mayNeedRenewal := planner.StaleWalsender || planner.SkipsAttached
	if holds && backlog.Settled && p.State == checkpoint.TableWaiting && !mayNeedRenewal {
		p.State = checkpoint.TablePending // the stream must not wait for transactions that concern other tables
	}
	b.merger.Add(backlog.Table, p)
	if backlog.BySequence {
		merger.ReadBySequence(oid)
	}
	if p.State == checkpoint.TableReading {
		merger.FinishAfter(oid, b.members.LastPoll().LSN)
	}
	if holds {
		merger.HoldStream(oid)
	}
	if !backlog.Empty {
		b.beside[oid] = !merger.Awaits(oid)
	}
}

// check returns ErrBacklogFirst if c must wait for the backlog of its table.
func (b *beginnings) check(c *replication.Change) error {
	if !b.merger.Active() || !b.merger.Overtakes(c) {
		return nil
	}
	if beside, known := b.beside[c.Relation.OID]; !beside {
		if known { // the stream has not paused, because it must finish a cut transaction first
			table := b.merger.Label(c.Relation.OID)
			b.o.Logger.Warn().Str("table", table).Msg(logmsg.BacklogOvertaken)
			b.o.State.Incidents.Report(outOfOrder(table, "a partly delivered transaction has preceded its pending rows"))
			delete(b.beside, c.Relation.OID)
		}
		return nil
	}
	b.o.Logger.Info().Str("table", b.merger.Label(c.Relation.OID)).Msg(logmsg.BacklogFirst)
	b.o.State.backlogFirst[c.Relation.OID] = true
	for oid, beside := range b.beside { // or each tenant would cost two sessions
		if beside && b.schedule.Unfinished(oid) && b.mayGoEarly(oid) {
			b.o.State.backlogFirst[oid] = true
		}
	}
	return ErrBacklogFirst
}

// CheckCut returns ErrBacklogFirst if a large transaction must wait for a backlog. Call it before the transaction's
// first cut: its rest may have events, and no row can be sent between its parts.
func (g *Coordinator) CheckCut() (err error) {
	b := &g.roster.beginnings
	for oid, beside := range b.beside {
		if beside && b.merger.HasBacklogLeft(oid) && b.mayGoEarly(oid) {
			b.o.Logger.Info().Str("table", b.merger.Label(oid)).Msg(logmsg.BacklogFirst)
			b.o.State.backlogFirst[oid], err = true, ErrBacklogFirst
		}
	}
	return err
}

// mayGoEarly reports whether a backlog may pause the stream before its table's first event. That of a replacement
// follows the events of the old table, and a table that needs a new walsender gets none during a pause.
func (b *beginnings) mayGoEarly(oid uint32) bool {
	return !b.o.Planner.StaleWalsender && !b.o.Planner.recreated(oid, b.merger.Label(oid))
}

// HoldsStream reports whether the backlog of an outbox precedes every transaction that is not delivered yet.
func (g *Coordinator) HoldsStream() bool { return g.merger.HoldsStream() }

// NeedsLookAhead reports whether such a backlog waits for ChangeAhead and ReachedAhead.
func (g *Coordinator) NeedsLookAhead() bool { return g.merger.NeedsLookAhead() }

// ChangeAhead takes a change that only a later session will deliver. It must find the same events as Change.
func (g *Coordinator) ChangeAhead(c *replication.Change) error {
	if c.Relation == nil || c.Op != replication.OpCreate {
		return nil
	}
	merger := g.merger
	if merger.Awaits(c.Relation.OID) {
		if _, isNoEvent := g.roster.beforeEvents(c); !isNoEvent {
			merger.InsertAhead(c)
		}
	}
	g.former.pass(c, merger.InsertAhead)
	return g.merger.Err()
}

// ReachedAhead records that ChangeAhead has had everything that ends at or before lsn.
func (g *Coordinator) ReachedAhead(lsn checkpoint.LSN) { g.merger.ReachedAhead(lsn) }

// HasUnstoredMembers reports whether the state of a table has changed since the last checkpoint.
func (g *Coordinator) HasUnstoredMembers() bool { return g.members.Dirty() }

// HasUnstoredProgress reports whether a read has come further than the last checkpoint says.
func (g *Coordinator) HasUnstoredProgress() bool { return g.merger.Dirty() }
