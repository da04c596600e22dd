package capture

import (
	"math"

	"github.com/walrelay/walrelay/replication"
)

// formerOutboxes keeps the events of an outbox that has become a partition out of its new parent's backlog. The WAL
// has them under the partition's OID, and their rows are unmarked while the stream lags. The slot stays before unmarked
// rows, so each session sees them pass.
type formerOutboxes struct {
	parts
	parents  []uint32              // the partitioned outbox tables that this session reads
	from, as *replication.Relation // the last partition, and its columns with the OID of its parent
}

// pass calls show with such an event, as an insert into the parent.
func (f *formerOutboxes) pass(c *replication.Change, show func(*replication.Change)) {
	if c.Op != replication.OpCreate || !f.merger.Active() {
		return
	}
	for _, parent := range f.parents {
		if !f.partitions.HasLeaf(parent, c.Relation.OID) || !f.o.Planner.Selection.IsOutbox(c.Relation) {
			continue
		}
		if f.from != c.Relation || f.as.OID != parent {
			f.from, f.as = c.Relation, new(*c.Relation)
			f.as.OID = parent
		}
		// The Merger would take an LSN from before the parent was published for that of an insert which is no event.
		insert := *c
		insert.Relation, insert.LSN = f.as, math.MaxUint64
		show(&insert)
	}
}
