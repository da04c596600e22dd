package capture

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// lateCommit is a database in which transaction xid has created public.new. Only the second snapshot sees that.
type lateCommit struct {
	Catalog
	xid       checkpoint.XID
	snapshots int
}

func (d *lateCommit) Visible(context.Context) (snapshot.MVCC, error) {
	if d.snapshots++; d.snapshots < 2 {
		return snapshot.MVCC{Xmin: d.xid, Xmax: d.xid}, nil
	}
	return snapshot.MVCC{Xmin: d.xid + 1, Xmax: d.xid + 1}, nil
}

func (d *lateCommit) Names(context.Context, *snapshot.Selection) ([]snapshot.Table, error) {
	if d.snapshots < 2 {
		return nil, nil
	}
	return []snapshot.Table{{OID: 1, Schema: "public", Name: "new"}}, nil
}

func (*lateCommit) Access(context.Context, []uint32) (map[uint32]error, error) { return nil, nil }

func TestASignalFindsTheTableThatItsOwnTransactionCreates(t *testing.T) {
	state, db := NewState(prometheus.NewRegistry(), zerolog.Nop()), &lateCommit{xid: 700}
	signals := signalTable{
		planner: &Planner{Scripted: db, Selection: &snapshot.Selection{}, State: state, Existing: true},
		count:   state.signals,
	}
	c := signalChange(SignalExecute, `{"data-collections": ["public.new"]}`)
	c.Txn = &replication.Transaction{XID: db.xid, CommitLSN: 10}
	if err := signals.handleSignal(t.Context(), c, time.Now()); err != nil {
		t.Fatal(err)
	}
	if len(signals.unwritten) != 1 {
		t.Errorf("%d requests, want one for public.new", len(signals.unwritten))
	}
}
