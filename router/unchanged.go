package router

import (
	"bytes"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// changeID identifies a streamed change.
type changeID struct {
	commit checkpoint.LSN
	seq    uint64
}

// SkipsUnchanged reports whether Options.SkipUnchanged leaves c without a record. If it returns false, Route does not
// skip c. A snapshot relies on that when it drops a row in favour of the row's change.
func (r *Router) SkipsUnchanged(c *replication.Change) bool {
	if len(r.o.SkipUnchanged) == 0 || c.Op != replication.OpUpdate {
		return false
	}
	if p := r.plans[c.Relation.OID]; p == nil || p.rel != c.Relation {
		if _, listed := glob.Lookup(r.o.SkipUnchanged, c.Relation.Schema+"."+c.Relation.Name); !listed {
			return false
		}
	} else if p.ignored == nil && !p.excluded {
		return false
	}
	p, err := r.plan(c)
	if err != nil { // Route returns it, or sends the change if it has passed by then
		r.mustSend = changeID{c.Txn.CommitLSN, c.Seq}
		return false
	}
	return !p.excluded && p.outbox == nil && r.skipsUnchanged(p, c)
}

// skipsUnchanged reports whether c is known to change no column that matters. Filling in TOAST values from the old row
// does not change the result.
func (r *Router) skipsUnchanged(p *tablePlan, c *replication.Change) bool {
	if c.Op != replication.OpUpdate || c.OldIsKey || len(c.Old) == 0 || p.doubted != nil {
		return false
	}
	if p.ignored == nil || r.mustSend == (changeID{c.Txn.CommitLSN, c.Seq}) {
		return false
	}
	for i, before := range c.Old {
		switch after := c.New[i]; {
		case unchanged(before):
			return false // a partition did not log the old value
		case unchanged(after), before.Kind == after.Kind && bytes.Equal(before.Text, after.Text):
		case !p.columns[i].excluded && !p.ignores(i):
			return false
		}
	}
	return true
}

// ignores reports whether Options.SkipUnchanged lists a column that it can apply to. Consumers find a row by its key,
// or else by all of its values, so they need every change of those.
func (p *tablePlan) ignores(column int) bool {
	lists := func(names []string) bool { return glob.AnyColumn(names, p.rel.Columns[column].Name) }
	return p.key != nil && !slices.Contains(p.key, column) && slices.ContainsFunc(p.ignored, lists)
}
