package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// A tenant that replays its migrations has its outbox in an early form for a while:
//
//	CREATE TABLE tenant_7.outbox (id uuid, payload jsonb); …; ALTER TABLE tenant_7.outbox ADD published_at timestamptz
//
// Such a table is unfinished. It is published, but a session acts as if it did not exist yet: it has no member, no
// mapping and no marks, and so it cannot stop the other tenants. That loses no event:
//
//  1. Only a table of a pattern that has never been captured can be unfinished.
//  2. A change of it in the stream ends the session, as that of any unknown outbox does. It is then finished for good.
//  3. It begins like a table that was created while the connector was stopped.

// UnfinishedOutboxes is what the surveys and the stream know about unfinished outboxes. It is safe for concurrent use.
type UnfinishedOutboxes struct {
	entries []string

	mu       sync.Mutex
	finished map[uint32]bool // every other table of the last survey; nil before the first
	streamed map[uint32]bool
}

// Unfinished returns the outboxes that a session must leave alone.
func (s *Surveyor) Unfinished() *UnfinishedOutboxes { return &s.unfinished }

// Has reports whether a table is an unfinished outbox. One that is newer than the last survey counts. u may be nil.
func (u *UnfinishedOutboxes) Has(oid uint32, table string) bool {
	if u == nil {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.finished != nil && !u.finished[oid] && !u.streamed[oid] && u.isOfPattern(table)
}

// Streamed records that the stream has a change of a table, which may be empty again by now. u may be nil.
func (u *UnfinishedOutboxes) Streamed(oid uint32) {
	if u == nil {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.streamed[oid] = true
}

func (u *UnfinishedOutboxes) isOfPattern(table string) bool {
	return glob.Any(u.entries, table) && !slices.Contains(u.entries, table)
}

// candidates returns the tables that may be unfinished. Only a start knows from the checkpoint what was captured.
func (u *UnfinishedOutboxes) candidates(v *Result) map[uint32]replication.Table {
	cp := v.in.Checkpoint
	isFirstStart := cp.IsZero() && !v.in.Streaming
	if isFirstStart || v.in.Migrated { // these report what does not fit
		return nil
	}
	captured := map[uint32]bool{}
	for _, m := range cp.Members {
		captured[m.OID] = captured[m.OID] || tablestate.WasStreamed(m)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return tablesWith(v.all, func(t replication.Table) bool {
		hasBegun := captured[t.OID] || cp.Tables[t.OID].State != "" || u.streamed[t.OID]
		mayHaveBegun := v.in.Streaming && u.finished[t.OID]
		needsScript := v.in.AllReasons && v.isSetAside(t.String())
		return !hasBegun && !mayHaveBegun && !needsScript && u.isOfPattern(t.String())
	})
}

func (u *UnfinishedOutboxes) update(all []replication.Table, unfinished map[uint32]bool) {
	finished := make(map[uint32]bool, len(all))
	for _, t := range all {
		finished[t.OID] = !unfinished[t.OID]
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.finished = finished
}

// findUnfinished takes the unfinished outboxes out of v.Selected.
func (s *Surveyor) findUnfinished(ctx context.Context, v *Result) error {
	tables := s.unfinished.candidates(v)
	reasons, err := s.unfinishedReasons(ctx, v, tables)
	if err != nil {
		return err
	}
	unfinished := map[uint32]bool{}
	for _, oid := range oidsOf(tables) {
		name := tables[oid].String()
		switch {
		case v.isSetAside(name) && !v.unreadOutboxes[oid] && !v.listed[oid]:
			unfinished[oid] = true // it is not published, and the status says why
		case reasons[oid] != "":
			unfinished[oid] = true
			delete(s.captured, name) // that was a dropped table
			v.SetAside = slices.DeleteFunc(v.SetAside, func(a SetAside) bool { return a.oid == oid })
			v.unfinished = append(v.unfinished, UnfinishedWarning(name, reasons[oid]))
		}
	}
	v.Selected = slices.DeleteFunc(v.Selected, func(t replication.Table) bool { return unfinished[t.OID] })
	s.unfinished.update(v.all, unfinished)
	return nil
}

// UnfinishedWarning returns the warning about a new, empty outbox that does not fit its entry.
func UnfinishedWarning(table, reason string) problem.Problem {
	return warnAbout("outbox-unfinished", table, "the new outbox %s is empty and not ready: %s; "+
		"finish its migrations before its first event, which could make all events wait", table, reason)
}

// unfinishedReasons returns what is wrong with those of some new outboxes that have had no insert.
func (s *Surveyor) unfinishedReasons(
	ctx context.Context, v *Result, tables map[uint32]replication.Table,
) (map[uint32]string, error) {
	if len(tables) == 0 {
		return nil, nil
	}
	unused, err := outbox.FindUnused(ctx, v.in.Conn, oidsOf(tables))
	if err != nil || len(unused) == 0 {
		return nil, err
	}
	columns, err := ReadColumns(ctx, v.in.Conn, oidsOf(tablesWith(v.all, s.isOutbox)))
	if err != nil {
		return nil, err
	}
	defer postgres.ReadTogether(v.in.Conn, oidsOf(tables)).End()
	reasons := map[uint32]string{}
	for _, u := range unused {
		t := tables[u.OID]
		older := tablesWith(v.all, func(other replication.Table) bool {
			return tables[other.OID].OID == 0 && s.entryOf(other) == s.entryOf(t)
		})
		switch lacking := lackingColumn(columns, t.OID, oidsOf(older)); {
		case v.unreadOutboxes[t.OID]:
			reasons[t.OID] = fmt.Sprintf("role %s may not read all its rows", v.in.Role)
		case v.isSetAside(t.String()):
		case lacking != "": // its mapping would not recognize that column later
			reasons[t.OID] = fmt.Sprintf("it lacks column %q, which the other tables of its entry have", lacking)
		case v.in.AllReasons: // a dry run reports any other reason, with its fix
		case u.Locked:
			reasons[t.OID] = "a migration has locked it"
		default:
			err := s.tryOutbox(ctx, v, t)
			if refusal, ok := errors.AsType[*checkpoint.Refusal](err); ok && !v.in.Conn.IsClosed() {
				reasons[t.OID] = refusal.What
			} else if err != nil {
				return nil, err
			}
		}
	}
	return reasons, nil
}

// entryOf returns the outbox entry of a table, or "".
func (s *Surveyor) entryOf(t replication.Table) (best string) {
	for _, entry := range s.o.Publications.Outbox {
		isBetter := best == "" || glob.Precedes(entry, best)
		if isBetter && glob.Covers(entry, t.String()) {
			best = entry
		}
	}
	return best
}

// lackingColumn returns a column that all the other tables have and one lacks, or "".
func lackingColumn(columns map[uint32][]Column, table uint32, others []uint32) string {
	if len(others) == 0 {
		return ""
	}
	for _, c := range columns[others[0]] {
		lacks := func(oid uint32) bool { return !hasColumn(columns[oid], c.Name) }
		if lacks(table) && !slices.ContainsFunc(others, lacks) {
			return c.Name
		}
	}
	return ""
}

func hasColumn(columns []Column, name string) bool {
	return slices.ContainsFunc(columns, func(c Column) bool { return c.Name == name })
}

// tryOutbox returns a refusal if a table's rows could not be sent, marked or deleted. It stores no mapping.
func (s *Surveyor) tryOutbox(ctx context.Context, v *Result, t replication.Table) error {
	described, err := replication.Describe(ctx, v.in.Conn, []uint32{t.OID})
	rel := described[t.OID]
	if err != nil || rel == nil {
		return err
	}
	trial, _, err := s.outboxRouter(ctx, v)
	if err != nil {
		return err
	}
	if _, err := trial.Check(rel, true); err != nil {
		return err
	}
	table, err := outbox.ReadTable(ctx, v.in.Conn, trial, rel, s.o.After.Of(t.String()))
	if err != nil || table.After == connector.AfterKeep {
		return err
	}
	_, err = outbox.NewTarget(ctx, v.in.Conn, table)
	return err
}
