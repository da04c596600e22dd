package membership

import (
	"context"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// alteredBy is a catalog in which one transaction has altered every table.
type alteredBy struct {
	Catalog
	xid uint32
}

func (c alteredBy) LastAltered(context.Context, uint32) (uint32, error) { return c.xid, nil }

func TestARewriteBeforeTheFirstPollOutlastsARestartAndLaterProofs(t *testing.T) {
	for writer, due := range map[checkpoint.XID][]string{699: {string(stale.InDoubt)}, 701: nil} {
		rewritten := proofOf(1, 10, "id")
		rewritten.File = "2"
		b := newBench(t)
		b.Catalog, b.tables["s.a"] = alteredBy{xid: 700}, rewritten
		b.start(checkpoint.Checkpoint{LastPoll: checkpoint.CatalogPoll{LSN: 100, Horizon: 600}})
		b.Update(b.poll())

		b.start(b.stored())
		b.schedule.Wanted = func(snapshot.Table) bool { return false }
		b.pollColumns([]string{"id", "v"})
		txn := &replication.Transaction{XID: writer, CommitLSN: 105}
		b.Sent(&replication.Change{Op: replication.OpCreate, Relation: relationOf("id"), Txn: txn}, 105)
		b.wantDue(b.end, due...)
	}
}
