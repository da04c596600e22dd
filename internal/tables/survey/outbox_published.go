package survey

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// This file keeps outboxes in the managed publications (DESIGN, invariant 12). An event that is written while its table
// is not published is not in the stream, and its row may be gone a moment later.

// removable returns the tables that a plan may remove from the publications, for replication.Plan.Listed, and a warning
// for each that stays although the file does not name it.
func (s *Surveyor) removable(v *Result, p replication.Plan) (listed map[uint32]bool, warnings []problem.Problem) {
	listed, v.unpublishedOutboxes = maps.Clone(v.listed), map[uint32]bool{}
	planned, unclaimed := map[uint32]string{}, map[uint32]bool{}
	for publication, tables := range map[string][]replication.Table{p.Publication: p.All, p.InsertPublication: p.Insert} {
		for _, t := range tables {
			planned[t.OID] = publication
		}
	}
	for _, t := range v.all {
		if !listed[t.OID] {
			v.unpublishedOutboxes[t.OID] = s.isOutbox(t)
			continue
		}
		switch publication := s.otherListing(v, t, planned[t.OID]); {
		case v.listsOnly(planned[t.OID], p, t):
			listed[t.OID] = false // the script for a newer file may be adding it to the other publication
		case publication == "":
		case s.isOutbox(t):
			listed[t.OID] = planned[t.OID] != ""
		case s.lineage.IsStoppedByRename(t.OID): // see keepAwaited
		case s.mayBecomeOutbox(v, t, publication, planned[t.OID] != ""):
			listed[t.OID], unclaimed[t.OID] = false, true
			warnings = append(warnings, warnAbout("outbox-published-without-entry",
				t.String(), "%s is published like an outbox, but has no outbox entry, "+
					"so its rows are not sent as events; restart with the file that has the entry, "+
					"or reload the one that selects it as a table; or, only if nobody needs its events, run: %s",
				t, dropTable(publication, "ONLY "+replication.SQLName(t.Schema, t.Name)).SQL))
		}
	}
	s.otherFiles.unclaimed.Store(&unclaimed)
	return listed, warnings
}

// otherListing returns the publication that has a table against the plan, if that cannot make any write fail.
func (s *Surveyor) otherListing(v *Result, t replication.Table, planned string) string {
	all := s.o.Publications.Publication
	inserts := all + replication.InsertSuffix
	switch {
	case planned != all && v.lists(all, t):
		if t.DeletesPublished() && slices.Contains(t.Publications, all) {
			return all
		}
	case planned != inserts && v.lists(inserts, t):
		return inserts
	}
	return ""
}

// mayBecomeOutbox reports whether the script for a newer file may have added a table to a publication. That is so
// unless the connector's own past explains it.
func (s *Surveyor) mayBecomeOutbox(v *Result, t replication.Table, publication string, planned bool) bool {
	hasRun := v.in.Streaming || !v.in.Checkpoint.IsZero()
	if !hasRun || !slices.Contains(t.Publications, publication) {
		return false
	}
	captured := s.capturedAs[t.OID] != "" || v.in.Checkpoint.Tables[t.OID].State != ""
	for _, m := range v.in.Checkpoint.Members {
		switch {
		case m.OID != t.OID:
		case checkpoint.HasLeft(m): // a renamed table stays in its publication
			servedAsTable := !m.Outbox && v.listingRows[listing{t.OID, publication}].served(m)
			captured = captured || servedAsTable
		case m.Outbox: // an older instance may have restarted, and the newer one could not publish the table again
			return !t.Owned && s.otherFiles.atFirst[t.OID] == t.String() && s.filterOf(t) == ""
		default:
			captured = true
		}
	}
	if planned { // as a plain table, which the script leaves in the main publication
		return !t.Owned && !s.o.Publications.KeylessInserts && slices.Contains(t.Publications, s.o.Publications.Publication)
	}
	if publication != s.o.Publications.Publication {
		return !captured
	}
	isBelow := func(r replication.OtherRelation) bool { return r.Root == t.String() }
	takesOver := slices.ContainsFunc(v.attached.list, isBelow)
	return !captured && !takesOver && !s.selects(t.Schema, t.Name)
}

// HoldForOutbox returns ErrHeld if events wait, and the stream has those of an outbox whose existing rows the role may
// not read. They would overtake those rows.
func (s *Surveyor) HoldForOutbox(v *Result) error {
	if !s.o.EventsWait {
		return nil
	}
	for _, a := range v.SetAside {
		if v.unreadOutboxes[a.oid] {
			return problem.Denied.Wrap(
				advise.Wrap(fmt.Errorf("%w: %s: %s; its events wait", ErrHeld, a.Table, a.Reason), a.markedRemedy()))
		}
	}
	return nil
}

// IsUnpublishedOutbox reports whether a table is an outbox that neither managed publication has. Call it after Plan.
func (v *Result) IsUnpublishedOutbox(oid uint32) bool { return v.unpublishedOutboxes[oid] }
