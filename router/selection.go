package router

import (
	"fmt"
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// Selection decides which tables are captured if their names alone do not, as with partitions.
type Selection interface {
	// Inspect is called for a table's first change, and for its first change after Router.Invalidate.
	Inspect(rel *replication.Relation, xid checkpoint.XID) error
	// Selects reports whether a table is captured under this name.
	Selects(oid uint32, schema, table string) bool
	// ExcludesByName reports whether a table is excluded by its exact name.
	ExcludesByName(schema, table string) bool
	// InheritsFrom returns the tables whose hidden columns an INHERITS child has too.
	InheritsFrom(oid uint32) []uint32
	// Version changes whenever Selects may give other results. It is called for each change.
	Version() uint64
}

func (r *Router) selects(rel *replication.Relation) bool {
	if r.o.Selection == nil {
		return r.o.Tables(rel.Schema, rel.Name)
	}
	return r.o.Selection.Selects(rel.OID, rel.Schema, rel.Name)
}

func (r *Router) inheritsFrom(oid uint32) []uint32 {
	if r.o.Selection == nil {
		return nil
	}
	return r.o.Selection.InheritsFrom(oid)
}

// reselected reports whether a table has entered or left Options.Selection or a family since its plan was made.
func (r *Router) reselected(p *tablePlan) bool {
	switch {
	case p.outbox != nil:
		return false
	case p.excluded:
		return r.selects(p.rel)
	}
	return !r.selects(p.rel) || p.sharing.Root != r.o.Sharing.Of(p.rel.Schema, p.rel.Name).Root
}

// followSelection discards the plans that Options.Selection has outdated.
func (r *Router) followSelection(c *replication.Change) error {
	s, rel := r.o.Selection, c.Relation
	if (r.last == nil || r.last.rel != rel) && c.Txn != nil && r.inspected[rel.OID] != rel {
		if r.OutboxEntry(rel) == nil {
			if err := s.Inspect(rel, c.Txn.XID); err != nil {
				return err
			}
		}
		r.inspected[rel.OID] = rel
	}
	if version := s.Version(); version != r.selectionVersion {
		outdated := func(_ uint32, p *tablePlan) bool { return r.reselected(p) }
		maps.DeleteFunc(r.plans, outdated)
		maps.DeleteFunc(r.readPlans, outdated)
		r.selectionVersion, r.last = version, nil
	}
	return r.checkLeaf(c)
}

// checkLeaf refuses a row of an excluded partition that arrives under the name of a captured table.
func (r *Router) checkLeaf(c *replication.Change) error {
	rel, leaf := c.Relation, c.Leaf
	if leaf == nil || !r.o.Selection.ExcludesByName(leaf.Schema, leaf.Name) {
		return nil
	}
	if r.OutboxEntry(rel) != nil || !r.selects(rel) {
		return nil
	}
	return RefuseExcludedPartition(rel.Schema+"."+rel.Name, leaf.Schema+"."+leaf.Name)
}

// RefuseExcludedPartition returns the refusal of a table with a partition that is excluded by its exact name.
func RefuseExcludedPartition(root, partition string) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("source.tables excludes %s, which is a partition of %s", partition, root),
		Risk: "its rows would be sent as rows of that table",
	},
		"detach the partition",
		fmt.Sprintf("or, to send its rows, remove %s from source.tables", quoting.Exclusion(partition)))
}
