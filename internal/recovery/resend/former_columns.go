package resend

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// AfterFormerColumns returns the position after the last delivered transaction that has a column or a table which the
// catalog no longer has under that name. Without one, that is the start of the WAL. Such a column may be hidden
// although the file does not name it any more, and only the lost checkpoint knew that.
func AfterFormerColumns(ctx context.Context, o Options) (checkpoint.Position, error) {
	last := map[*replication.Relation]checkpoint.Position{}
	written := map[*replication.Relation]bool{} // by the current transaction
	w := &walk{o: &o, topics: kafka.NewTopics(o.Client), dryRun: true}
	w.onEvent = func(checkpoint.ChangeID, *replication.Change) error { return nil }
	w.onChange = func(_ checkpoint.ChangeID, c *replication.Change) { written[c.Relation] = true }
	w.onEnd = func(end checkpoint.Position) {
		for rel := range written {
			last[rel] = end
		}
		clear(written)
	}
	after := checkpoint.Beginning(o.WAL.Oldest)
	if err := w.run(ctx, o.WAL.Oldest, endOf(o.Delivered)); err != nil {
		return after, err
	}
	var oids []uint32
	for rel := range last {
		oids = append(oids, rel.OID)
	}
	tables, err := replication.Describe(ctx, o.WAL.Conn, oids)
	for rel, end := range last {
		if end.LSN > after.LSN && !hasColumns(tables[rel.OID], rel.Columns) {
			after = end
		}
	}
	return after, err
}

func hasColumns(table *replication.Relation, columns []replication.Column) bool {
	isGone := func(c replication.Column) bool {
		return !slices.ContainsFunc(table.Columns, func(now replication.Column) bool { return now.Name == c.Name })
	}
	return table != nil && !slices.ContainsFunc(columns, isGone)
}
