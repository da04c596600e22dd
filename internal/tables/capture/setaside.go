package capture

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// SetAside sets aside a table that cannot be routed or read because of cause, and returns nil. It returns an error that
// ends the session if the stream must first wait for the table (survey.ErrHeld), if cause is not the table's own
// problem, or if the table is an outbox, whose events must not be dropped.
func (g *Coordinator) SetAside(ctx context.Context, rel *replication.Relation, cause error) error {
	return g.roster.setAside(ctx, rel, cause)
}

func (r *roster) setAside(ctx context.Context, rel *replication.Relation, cause error) error {
	if rel == nil {
		return cause
	}
	name := rel.Schema + "." + rel.Name
	a, ok := survey.Failure{
		OID: rel.OID, Table: name, Err: cause, Incompatible: r.o.SetAsideIncompatible,
		Captured: r.members.Captured(rel.OID), Dropped: tablestate.Dropped(r.members.Member(name)),
	}.SetAside()
	if !ok {
		return cause
	}
	if err := r.o.Hidden.CheckNames(ctx); err != nil { // the next session may not meet cause
		return err
	}
	if r.o.Planner.Selection.IsOutbox(rel) {
		return cause
	}
	if err := r.o.State.SetAside.AddFailed(a); err != nil {
		return err
	}
	oids := maps.Clone(r.aside)
	oids[rel.OID] = true
	r.replaceAside(oids)
	return nil
}

// replaceAside sets the tables whose changes are dropped from now on. The checkpoint ends their membership in the same
// Kafka transaction, so they are re-read when they return, even after a restart.
func (r *roster) replaceAside(oids map[uint32]bool) {
	for oid := range oids {
		if r.aside[oid] {
			continue
		}
		delete(r.held, oid)
		r.detector.Leave(oid)
		r.merger.Remove(oid)
		r.partitions.Remove(oid)
	}
	r.aside = oids
}

// reportBehind tells the status which of the tables that are set aside have a topic that lacks changes. A survey cannot
// tell that after a rename.
func (r *roster) reportBehind() {
	behind := map[uint32]bool{}
	for _, a := range r.o.State.SetAside.List() {
		behind[a.OID()] = slices.ContainsFunc(r.namesOf(a), r.lacksChanges)
	}
	r.o.State.SetAside.SetBehind(behind)
}

// namesOf returns the present and former names of a table. A former name that another table has taken does not count,
// because that table fills its topic.
func (r *roster) namesOf(a survey.SetAside) []string {
	return append(r.members.OtherNames(a.Table, a.OID()), a.Table)
}

func (r *roster) lacksChanges(name string) bool { return tablestate.Dropped(r.members.Member(name)) }

// drops reports whether the changes of a relation are dropped. Unlike an outbox, a table is re-read when it returns.
func (r *roster) drops(rel *replication.Relation) bool {
	return rel != nil && r.aside[rel.OID] && !r.o.Planner.Selection.IsOutbox(rel)
}

// refiltered reports whether a change must give way to a re-read, because it was decoded with the row filter of its
// time, which may be wider.
func (r *roster) refiltered(rel *replication.Relation) bool {
	if rel == nil || len(r.o.Planner.Selection.Filters) == 0 || !r.members.AwaitsReread(rel.OID) {
		return false
	}
	name := rel.Schema + "." + rel.Name
	return r.detector.Refiltered(name) && glob.Condition(r.o.Planner.Selection.Filters, name) != ""
}

// RecordIfDropped must follow each change that was not delivered before a restart. If it was dropped, it is counted in
// b. The checkpoint that covers it marks a table that is set aside (DESIGN, invariant 6).
func (g *Coordinator) RecordIfDropped(c *replication.Change, b *router.Batch) {
	rel := c.Relation
	switch {
	case g.roster.drops(rel):
		name, listed := g.o.State.SetAside.Dropped(rel.OID) // the name in the WAL may belong to another table by now
		if !listed {
			name = rel.Schema + "." + rel.Name
		}
		g.detector.Drop(name, rel.OID)
	case g.roster.refiltered(rel):
		g.detector.Withheld(c)
	default:
		return
	}
	b.CountSetAside(g.o.Topic(rel.Schema, rel.Name).Name)
}

// RefuseDropped returns a refusal if a selected table lacks changes that were dropped, or an outbox lacks events. So it
// does if a rename has stopped a table, or if a table's rows wait for the compaction of its topic.
func (g *Coordinator) RefuseDropped() error {
	if err := g.o.State.SetAside.RefuseUncompacted(); err != nil {
		return err
	}
	if g.o.Lineage != nil {
		for _, t := range g.o.Lineage.StoppedByRename() {
			if p := survey.RenameProblem(t); !t.FormerOutbox { // survey.VerifyOutboxNames judges an outbox
				return &checkpoint.Refusal{What: p.Text, Remedy: p.Remedy}
			}
		}
	}
	var names []string
	for _, t := range g.schedule.Published {
		names = append(names, t.String())
	}
	for _, a := range g.o.State.SetAside.List() {
		if err := a.RefuseNarrowed(); err != nil {
			return err
		}
		names = append(names, g.roster.namesOf(a)...)
	}
	return tablestate.RefuseDropped(slices.DeleteFunc(names, func(name string) bool {
		return !g.roster.lacksChanges(name)
	})...)
}
