package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
)

// ErrHiddenRenamed ends a session that finds hidden columns under new names. The next session hides them.
var ErrHiddenRenamed = lookup.ErrRebind

// HiddenColumns verifies, for each new shape of a table, that its hidden columns have kept their names. The rows alone
// do not show this: a new column may take the old name of a renamed one. The zero value checks nothing.
type HiddenColumns struct {
	Conn       *replication.Conn
	Lookup     *lookup.Lookup
	Configured map[string]router.ColumnOptions // source.columns
	Columns    lookup.Columns                  // as resolved when the session started
	// Existing means publication-mode: existing. Any table may then be a partition of a new one with an entry.
	Existing bool

	stream, reads map[uint32]*replication.Relation // the shapes checked last
}

// check verifies a relation's shape. txn is the transaction that sent it, or nil for a snapshot read.
func (h *HiddenColumns) check(ctx context.Context, rel *replication.Relation, txn *replication.Transaction) error {
	if len(h.Configured) == 0 {
		return nil
	}
	if h.stream == nil {
		h.stream, h.reads = map[uint32]*replication.Relation{}, map[uint32]*replication.Relation{}
	}
	checked := h.stream
	if txn == nil {
		checked = h.reads
	}
	if checked[rel.OID] == rel {
		return nil
	}
	if h.Existing || h.mayApply(rel) || h.Columns.MayBeInherited(rel) {
		if txn != nil {
			if err := h.waitForDDL(rel, txn.XID); err != nil {
				return err
			}
		}
		ctx, cancel := queryContext(ctx)
		defer cancel()
		if err := h.Columns.Check(ctx, h.Conn, h.Configured, rel.OID); err != nil {
			return err
		}
	}
	// One migration may create the table of an entry, and give another table the same columns.
	if router.Awaited(h.Columns.Options).Check(rel, nil) != nil {
		if err := h.CheckNames(ctx); err != nil {
			return err
		}
	}
	checked[rel.OID] = rel
	return nil
}

func (h *HiddenColumns) waitForDDL(rel *replication.Relation, xid checkpoint.XID) error {
	if visible, err := h.Lookup.WaitForDDL(rel.OID, xid); err != nil || visible || !h.needsCatalog(rel) {
		return err
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("transaction %d altered %s.%s and is not yet visible", xid, rel.Schema, rel.Name),
		Risk:   "if it renamed a hidden column, its values would be sent in clear",
		Remedy: "check that the servers in synchronous_standby_names are running",
	}
}

// needsCatalog reports whether rows must wait for the DDL of their own transaction. If that made their table a partition
// of a new one with an entry, the entry goes by the names in these rows.
func (h *HiddenColumns) needsCatalog(rel *replication.Relation) bool {
	for _, entries := range []map[string]router.ColumnOptions{h.Configured, h.Columns.Options} {
		for _, o := range entries {
			if slices.ContainsFunc(rel.Columns, func(c replication.Column) bool { return o.Hides(c.Name) }) {
				return true
			}
		}
	}
	return h.mayApply(rel)
}

// CheckNames returns ErrHiddenRenamed if a hidden column or its table was renamed since the session started.
func (h *HiddenColumns) CheckNames(ctx context.Context) error {
	if len(h.Columns.Options) == 0 {
		return nil
	}
	ctx, cancel := queryContext(ctx)
	defer cancel()
	now, err := lookup.BindColumns(ctx, h.Conn, h.Configured, &checkpoint.Bindings{Hidden: h.Columns.Bound})
	if err == nil && now.Names != h.Columns.Names {
		return ErrHiddenRenamed
	}
	return err
}

// Incomplete is for router.Router.OnIncomplete. It has the table read again.
func (g *Coordinator) Incomplete(c *replication.Change) { g.detector.Incomplete(c) }

// Renamed is for router.Router.OnRenamed. It binds the column in the checkpoint that covers the row.
func (g *Coordinator) Renamed(
	rel *replication.Relation, name string, attributes []replication.Attribute, index int,
) bool {
	if g.o.Lineage != nil && g.o.Lineage.Attached(rel.OID) { // the bindings have the numbers of its root
		return false
	}
	next, bound := lookup.BindRenamed(g.bindings.next, g.o.Hidden.Configured, rel, name, attributes, index)
	if bound {
		g.bindings.next = next
		problem.Line(g.o.Logger, problem.HiddenRenamed, nil).Str("table", rel.Schema+"."+rel.Name).
			Str("column", attributes[index].Name).Str("was", name).
			Msg("column was renamed, and stays hidden; correct the name in source.columns")
	}
	return bound
}

// mayApply reports whether source.columns has an entry for the table, or for one that it may be a partition of.
func (h *HiddenColumns) mayApply(rel *replication.Relation) bool {
	for _, tables := range h.Columns.Bound {
		if slices.ContainsFunc(tables, func(t checkpoint.HiddenTable) bool { return t.OID == rel.OID || t.Partitioned }) {
			return true
		}
	}
	return len(glob.All(h.Columns.Options, rel.Schema+"."+rel.Name)) > 0
}

// HidesKey returns the function for snapshot.Selection.HidesKey.
//
// Columns hidden in a partitioned table are hidden in its partitions too. A partition may appear under its own name in
// an existing publication, or after it is detached. In those cases every column with a hidden name counts. While no
// partitioned table has hidden columns, a table that stands alone is exempt: a new parent would end the session.
func HidesKey(
	bound lookup.Columns, existing bool, trees map[uint32]checkpoint.Tree, standsAlone func(table string) bool,
) func(string, []string) bool {
	byLeaf := lookup.HasPartitioned(bound.Bound)
	for _, tree := range trees {
		for _, part := range tree {
			byLeaf = byLeaf || part.Detached
		}
	}
	var inAny router.ColumnOptions
	for _, o := range bound.Options {
		o.Include, o.Gone = nil, nil // a list would match every other table; a partition with such a key is refused
		inAny = inAny.Merge(o)
	}
	return func(table string, key []string) bool {
		mayInherit := byLeaf
		if existing && !standsAlone(table) {
			mayInherit = true
		}
		if mayInherit && slices.ContainsFunc(key, inAny.Hides) {
			return true
		}
		return slices.ContainsFunc(key, bound.Of(0, table, nil).Hides)
	}
}
