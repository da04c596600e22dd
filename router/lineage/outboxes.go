package lineage

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/naming"
)

// This file keeps a pattern from selecting the tables that hold events, but have no outbox entry:
//
//	CREATE TABLE next (LIKE outbox); ALTER TABLE outbox RENAME TO old; ALTER TABLE next RENAME TO outbox

// storedOutboxes returns forest.outboxes. A former outbox that is captured as a table stays one.
func storedOutboxes(members map[string]checkpoint.Member) map[uint32]string {
	outboxes := map[uint32]string{}
	for name, m := range members {
		if m.Outbox {
			outboxes[m.OID] = name
		}
	}
	for _, m := range members {
		if !m.Outbox && checkpoint.IsCaptured(m) {
			delete(outboxes, m.OID)
		}
	}
	return outboxes
}

// outboxShapes returns the present and former outboxes, the oldest first.
func (f forest) outboxShapes() (shapes []shape) {
	for _, oid := range slices.Sorted(maps.Keys(f.outboxes)) {
		shapes = append(shapes, f.shapeOf(oid))
	}
	return shapes
}

// followOutbox notes that b is an outbox, or withholds it if it was one.
func (t *Tracker) followOutbox(f forest, oid uint32, b *checkpoint.BoundTable) {
	switch {
	case t.rules.isOutbox(*b):
		f.outboxes[oid] = b.String()
	case f.attached[oid], waits(*b):
	case f.outboxes[oid] != "" && t.rules.matches(*b): // the review releases a table that source.tables names
		b.Doubt = checkpoint.Doubt{Why: WasOutbox, Of: f.outboxes[oid]}
	}
}

// doubtAsOutbox returns the doubt of a table that is not captured yet, if it is another connector's outbox, or may take
// the place of one of the outboxes.
func (t *Tracker) doubtAsOutbox(f forest, s shape, outboxes []shape, start resumed) checkpoint.Doubt {
	if !t.rules.leavesOpen(s.table) || f.succeedsTable(s) {
		return s.table.Doubt
	}
	if sender := f.senders[s.oid]; sender != "" && !start.unknown {
		return checkpoint.Doubt{Why: OthersOutbox, Of: sender}
	}
	for _, o := range outboxes {
		d := checkpoint.Doubt{Why: LikeOutbox, Of: f.outboxes[o.oid]}
		if s.mayReplace(o) && start.letsWait(s, d, original{shape: o}) {
			return d
		}
	}
	return checkpoint.Doubt{}
}

// succeedsTable reports whether s has the name of an ordinary captured table, whose consumers expect its rows.
func (f forest) succeedsTable(s shape) bool {
	return slices.ContainsFunc(f.owners[s.table.String()], func(oid uint32) bool { return f.outboxes[oid] == "" })
}

// mayReplace is narrower than isNearCopyOf, because inboxes and job queues have most columns of an outbox too.
func (s shape) mayReplace(outbox shape) bool {
	share := overlapOf(s.columns, outbox.columns).share()
	if s.namedAfter(outbox) {
		return share >= 0.5
	}
	return share >= 0.8
}

// HoldsEvents reports whether a table is withheld as a former outbox, or as the copy of one. That is the right outcome
// of a rotation, so nobody must decide about it.
func (t *Tracker) HoldsEvents(oid uint32) bool {
	f := t.load()
	s, d := f.shapeOf(oid), f.tables[oid].Doubt
	if isAboutOutbox(d) {
		return true
	}
	if d.Why != LikeExcluded || f.likeness == nil || f.succeedsTable(s) {
		return false
	}
	return slices.ContainsFunc(f.likeness.originals, func(o original) bool {
		isOutbox := t.rules.isOutbox(o.table) || o.looksLikeOutbox()
		return isOutbox && s.mayReplace(o.shape)
	})
}

// IsOrWasOutbox reports whether a table has had an outbox entry, under any name.
func (t *Tracker) IsOrWasOutbox(oid uint32) bool { return t.load().outboxes[oid] != "" }

func isAboutOutbox(d checkpoint.Doubt) bool {
	return d.Why == WasOutbox || d.Why == LikeOutbox || d.Why == OthersOutbox
}

// looksLikeOutbox guesses whether a table is the outbox of another connector. The copies of an excluded table are
// withheld either way, so for them the guess only chooses between a warning and an alert.
func (s shape) looksLikeOutbox() bool {
	if strings.Contains(naming.Fold(s.table.String()), "outbox") {
		return true
	}
	has := func(names naming.Names) bool { return slices.ContainsFunc(s.columns, names.Has) }
	isRouted := has(naming.OutboxRoles["aggregate_id"]) || has(naming.TopicColumns)
	return isRouted && has(naming.OutboxRoles["payload"])
}
