package survey

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// verifyMark refuses to begin an outbox with a guess that init does not make, and to begin marking by a doubtful one. A
// connector that already relies on the guess only gets a warning. The Planner refuses to select a backlog by it.
func (s *Surveyor) verifyMark(ctx context.Context, v *Result, t outbox.Table) error {
	cp, name := v.in.Checkpoint, t.String()
	backlog, _ := glob.Lookup(s.o.Snapshot.Outbox, name)
	if !v.in.Streaming && !s.knowsOutbox(cp, t) {
		if err := t.RefuseGuesses(ctx, v.in.Conn, backlog == snapshot.BacklogPending && !s.o.Snapshot.Never); err != nil {
			return err
		}
	}
	marks := t.After == connector.AfterMark
	if marks && !wasMarked(cp, t) {
		doubt, err := t.CheckGuess(ctx, v.in.Conn)
		if doubt != nil {
			return doubt.Refusal("after: mark would write a value that may mean something else to the application")
		}
		return err
	}
	readsPending := backlog == snapshot.BacklogPending && s.everCaptured(cp, name)
	if !marks && !readsPending {
		return nil
	}
	doubt, err := t.SampleGuess(ctx, v.in.Conn)
	if doubt != nil {
		w := problem.Setup.About(name, doubt.Warning())
		w.ID = "outbox-mark-doubtful"
		s.markWarnings = append(s.markWarnings, w)
	}
	return err
}

// knowsOutbox reports whether the connector has run with an outbox, or with another table of its pattern.
func (s *Surveyor) knowsOutbox(cp checkpoint.Checkpoint, t outbox.Table) bool {
	table := t.String()
	if cp.Members[table].Outbox { // the usual case needs no search
		return true
	}
	entries := slices.DeleteFunc(slices.Clone(s.o.Publications.Outbox), func(entry string) bool {
		return !glob.Covers(entry, table)
	})
	for name, m := range cp.Members {
		isRelated := m.OID == t.OID || glob.Any(entries, name)
		if m.Outbox && isRelated {
			return true
		}
	}
	return false
}

// warnOfWriters adds the warnings about an outbox whose inserts may not be exactly its events.
func (s *Surveyor) warnOfWriters(
	ctx context.Context, v *Result, trial *router.Router, rel *replication.Relation, t outbox.Table,
) error {
	uses, err := trial.OutboxUses(rel)
	if err != nil {
		return err
	}
	var upserts, subscriptions []problem.Problem
	err = postgres.Together(ctx, v.in.Conn, func() (err error) {
		upserts, err = t.UpsertWarnings(ctx, v.in.Conn, uses)
		return err
	}, func() (err error) {
		subscriptions, err = t.SubscriptionWarnings(ctx, v.in.Conn)
		return err
	})
	s.markWarnings = slices.Concat(s.markWarnings, upserts, subscriptions)
	return err
}

// wasMarked reports whether the connector has marked or deleted rows of the table, or of one that it has replaced.
func wasMarked(cp checkpoint.Checkpoint, t outbox.Table) bool {
	if cp.After == nil {
		return false
	}
	_, marked := cp.After.Tables[t.OID]
	_, replaced := cp.After.Tables[cp.Members[t.String()].OID]
	return marked || replaced
}
