package migrate

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// refuseDropped refuses to hand back while a selected table lacks dropped changes. They are neither in Kafka nor in the
// slot, and Debezium would not report that.
func (s *session) refuseDropped(ctx context.Context) error {
	tables, err := replication.Tables(ctx, s.conn)
	if err != nil {
		return err
	}
	others, err := replication.OtherRelations(ctx, s.conn)
	if err != nil {
		return err
	}
	for _, r := range others { // partitions that are published by name, and tables that became unlogged
		tables = append(tables, replication.Table{OID: r.OID, Schema: r.Schema, Name: r.Name})
	}
	lostChanges, captured := map[uint32]bool{}, map[uint32]bool{} // under any name
	for _, m := range s.cp.Members {
		lostChanges[m.OID] = lostChanges[m.OID] || tablestate.Dropped(m)
		captured[m.OID] = captured[m.OID] || checkpoint.IsCaptured(m)
	}
	var dropped []string
	for _, t := range tables {
		hasGap := lostChanges[t.OID] && !captured[t.OID]
		lacks := tablestate.Dropped(s.cp.Members[t.String()]) || hasGap
		if lacks && s.Relay.Router.Tables(t.Schema, t.Name) {
			dropped = append(dropped, t.String())
		}
	}
	return tablestate.RefuseDropped(dropped...)
}
