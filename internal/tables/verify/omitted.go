package verify

import (
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// omitExcluded keeps an order from fetching the columns that no record has.
func (v *run) omitExcluded(o *snapshot.Order) {
	if o.Table.Outbox || len(v.columns.Options) == 0 {
		return
	}
	o.Omits = func(rel *replication.Relation) []int {
		return v.columns.Omitted(rel, v.lineage.Ancestors(rel.OID))
	}
}
