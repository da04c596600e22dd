package router

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// TableTopic returns the topic of a change that Route has just seen, and whether its rows have a key. The topic is
// empty for an event or a message.
func (r *Router) TableTopic(c *replication.Change) (topic string, keyed bool) {
	if c.Relation == nil {
		return "", false
	}
	p, err := r.plan(c)
	if err != nil || p.outbox != nil { // Route has reported the error
		return "", false
	}
	return p.topicName, p.key != nil
}

// LeavesRowIncomplete reports whether the record that Route has just made lacks a large value, and may be all that
// compaction keeps of its row.
func (r *Router) LeavesRowIncomplete(c *replication.Change) bool {
	if !r.toast.mayBeLast || !r.o.WholeRows {
		return false
	}
	topic, keyed := r.TableTopic(c)
	return keyed && r.topics.Lookup(topic).Compacted
}

// LostValue reports whether the change that Route has just seen leaves its row without a value, which no read would
// bring: the record has no room for it, its schema cannot express it, or the row is gone and source.skip keeps its last
// record.
func (r *Router) LostValue() bool { return r.lostValue }

// CompletedRow reports whether FillToast has found all that the last change lacked, and its record had room for it. Its
// row then need not be read.
func (r *Router) CompletedRow() bool {
	return r.toast.completed && !r.lostValue && r.o.WholeRows
}

// Remembers reports whether the values that a coming change lacks are in memory now. It is only a forecast.
func (r *Router) Remembers(rel *replication.Relation, row replication.Tuple) bool {
	p := r.plans[rel.OID]
	if p == nil || p.toast == nil || len(p.rel.Columns) != len(row) {
		return false
	}
	last := r.toast.cache.keep(p.toast.appendKey(nil, row))
	return !slices.ContainsFunc(p.toast.columns, func(i int) bool { return unchanged(row[i]) && last.value(i) == nil })
}
