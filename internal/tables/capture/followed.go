package capture

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// followed connects the Coordinator with a partitions.ChildTracker. Without source.children: follow it does nothing.
type followed struct {
	parts
	tracker *partitions.ChildTracker // nil unless children follow
	resumed checkpoint.Position

	// These hold the definitions that need no second look until the next poll, or the next version of the lineage.
	streamed, written map[*replication.Relation]bool
	version           uint64
}

func (f *followed) resume(p parts, cp checkpoint.Checkpoint) {
	if p.o.Lineage == nil || !p.o.Lineage.FollowsChildren() {
		return
	}
	f.parts, f.resumed = p, cp.Position
	f.streamed, f.written = map[*replication.Relation]bool{}, map[*replication.Relation]bool{}
	f.tracker = partitions.NewChildTracker(cp.Bindings, p.o.Lineage, f, p.o.Logger)
	f.tracker.OnAbandon = func(child string) {
		p.o.State.Incidents.Report(gapstate.Incident{
			ID: "child-rows-stay", Table: child,
			Text:   "the rows of the former child " + child + " stay in the topic for good: too many wait for a repair",
			Remedy: "let the repair of its parent run; only a new topic removes those rows",
		})
	}
}

func (f *followed) bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	if f.tracker != nil {
		return f.tracker.Bind(b)
	}
	if b != nil && b.Children != nil { // source.children has changed
		b = b.Clone()
		b.Children = nil
	}
	return b
}

func (f *followed) adopted(root uint32) []string {
	if f.tracker == nil {
		return nil
	}
	return f.tracker.Adopted(root)
}

// mixed reports whether a table's records may include live rows of a renamed child, which no read is about to resend.
func (f *followed) mixed(t sweep.Table) bool {
	if f.tracker == nil {
		return false
	}
	names := slices.Concat([]string{t.String()}, t.OtherNames, f.tracker.Adopted(t.OID))
	return slices.ContainsFunc(names, func(name string) bool {
		return slices.ContainsFunc(f.tracker.Displaced(name), func(oid uint32) bool {
			return oid != t.OID && f.awaitsOperator(oid)
		})
	})
}

func (f *followed) awaitsOperator(oid uint32) bool {
	t, published := f.schedule.Table(oid)
	if !published || !f.schedule.Wanted(t) {
		return true
	}
	return stale.ReadWaits.IsPending(f.members.Member(t.String()))
}

func (f *followed) finished() bool { return f.tracker == nil || f.tracker.Finished() }

// keeps reports whether a table's repair could delete rows that source.dropped-partitions keeps. A child may have the
// name of a dropped one.
func (f *followed) keeps(t snapshot.Table) bool {
	if f.tracker == nil {
		return false
	}
	if root := f.o.Lineage.RootOID(t.OID); root != 0 {
		return f.keepsChildren(root)
	}
	return f.keepsChildren(t.OID) && f.adopted(t.OID) != nil
}

// keepsChildren reports whether a table's topic is meant to keep the rows of former children.
func (f *followed) keepsChildren(root uint32) bool {
	return glob.Value(f.o.Planner.DroppedPartitions, f.o.Lineage.Name(root)) != partitions.Delete
}

func (f *followed) lookAgain() {
	clear(f.streamed)
	clear(f.written)
	f.version = f.o.Lineage.Version()
}

// isNew adds rel to a set, and reports whether it was missing.
func (f *followed) isNew(set map[*replication.Relation]bool, rel *replication.Relation) bool {
	if f.version != f.o.Lineage.Version() {
		f.lookAgain()
	}
	if set[rel] {
		return false
	}
	set[rel] = true
	return true
}

// sent is Coordinator.Sent.
func (f *followed) sent(rel *replication.Relation) {
	if f.tracker != nil && f.isNew(f.written, rel) {
		f.writes(rel.Schema+"."+rel.Name, rel.OID, rel.Key() != nil)
	}
}

func (f *followed) writes(name string, oid uint32, hasKey bool) {
	otherKey := len(glob.Value(f.o.Planner.Selection.Keys, name))+len(f.members.Member(name).Implied) > 0
	f.tracker.Writes(name, oid, !hasKey && !otherKey)
}

// polled must follow each catalog poll.
func (f *followed) polled(received checkpoint.LSN) {
	if f.tracker == nil {
		return
	}
	for _, t := range f.schedule.Published { // their records may be older than the list
		if exists, _ := f.o.Lineage.Exists(t.OID); exists && !f.tracker.Lists(t.String(), t.OID) {
			f.writes(t.String(), t.OID, t.Key != nil)
		}
	}
	f.tracker.Polled(f.members.LastPoll().LSN, received)
	f.lookAgain()
}

// change warns if a change may be that of a child, and does not go to the parent's topic. The stream does not name a
// table's parents, and the catalog shows only the present ones.
func (f *followed) change(c *replication.Change) error {
	if f.tracker == nil || f.resumed.HasTransaction(c.Txn.CommitLSN) || !f.isNew(f.streamed, c.Relation) {
		return nil
	}
	rel := c.Relation
	if f.o.Planner.Selection.IsOutbox(rel) {
		return nil
	}
	roots, err := f.o.Lineage.PossibleRoots(rel, c.Txn.XID)
	if err != nil && !checkpoint.IsRefusal(err) { // the router meets a refusal too, and has the table set aside
		return err
	}
	for _, root := range roots {
		f.missed(root, rel, "it was dropped before walrelay saw whether it was a child")
	}
	for _, root := range f.tracker.Leaving(rel.Schema+"."+rel.Name, rel.OID) {
		f.missed(root, rel, "it left its parent before walrelay received them")
	}
	return nil
}

func (f *followed) missed(root uint32, rel *replication.Relation, why string) {
	child := rel.Schema + "." + rel.Name
	if f.reaches(root, rel.OID, child) {
		return
	}
	table := f.o.Lineage.Name(root)
	f.o.Logger.Warn().Str("table", table).Str("child", child).Str("why", why).Msg(logmsg.ChildMissed)
	if !f.keepsChildren(root) { // its rows are not meant to be in the topic
		return
	}
	mark := stale.Mark{Kind: stale.Child, Cause: stale.ChildMissed, Subject: stale.Subject(child), Remedy: stale.Accept}
	f.members.MarkStale(table, root, mark,
		fmt.Sprintf("the topic of %s may lack changes of %s, because %s", table, child, why))
}

func (f *followed) topicOf(table string) string {
	schema, name, _ := strings.Cut(table, ".")
	return f.o.Topic(schema, name).Name
}

// SameTopic implements partitions.Roots.
func (f *followed) SameTopic(a, b string) bool { return a == b || f.topicOf(a) == f.topicOf(b) }

// Successor implements partitions.Roots.
func (f *followed) Successor(name string) (oid uint32, known bool) {
	oid = f.members.Member(name).OID
	exists, _ := f.o.Lineage.Exists(oid)
	if !exists || f.o.Lineage.Name(oid) != name || f.o.Lineage.RootOID(oid) != 0 {
		return 0, oid != 0
	}
	return oid, true
}

// Captures implements partitions.Roots.
func (f *followed) Captures(root, oid uint32) bool {
	return f.reaches(root, oid, f.o.Lineage.Name(oid))
}

// reaches reports whether the changes that a table has under a name go to the topic of root.
func (f *followed) reaches(root, oid uint32, table string) bool {
	schema, name, _ := strings.Cut(table, ".")
	return f.o.Lineage.Selects(oid, schema, name) && f.SameTopic(table, f.o.Lineage.Name(root))
}

// Resend implements partitions.Roots.
func (f *followed) Resend(oid uint32) {
	t := snapshot.Table{OID: oid}
	t.Schema, t.Name, _ = strings.Cut(f.o.Lineage.Name(oid), ".")
	f.members.MarkDue(t, tablestate.Need{Cause: tablestate.CauseTopic, Why: stale.WhyNameTaken})
}

// Unsettled implements partitions.Roots.
func (f *followed) Unsettled(root uint32) bool {
	name := f.o.Lineage.Name(root)
	return slices.ContainsFunc(append(f.members.OtherNames(name, root), name), func(name string) bool {
		m := f.members.Member(name)
		return len(m.Marks) > 0 || m.Repair != nil
	})
}

// Lose implements partitions.Roots.
func (f *followed) Lose(l partitions.ChildLoss, names []string) (adopts bool) {
	table, list := f.o.Lineage.Name(l.Root), wording.List(names, 5)
	log := f.o.Logger.With().Str("table", table).Str("partitions", list).Logger()
	if f.keepsChildren(l.Root) {
		log.Info().Msg(logmsg.PartitionRowsKept)
		return false
	}
	root, published := f.schedule.Table(l.Root)
	if published && !l.Keyless && f.repairs.Describe(root).Key != nil {
		f.partitions.ChildrenLeft(root, list, l.Dropped)
		return true
	}
	const why = "deleting them needs a key in the child and in its captured parent"
	mark := stale.Mark{
		Kind: stale.Child, Cause: stale.ChildDeparted, Subject: stale.Subject(list), Remedy: stale.RemoveRows,
	}
	f.members.MarkStale(table, l.Root, mark,
		fmt.Sprintf("the topic of %s still has the rows of former children (%s), because %s", table, list, why))
	log.Error().Str("why", why).Str("hint", mark.Hint(table)).Msg(logmsg.PartitionRowsLost)
	return true
}
