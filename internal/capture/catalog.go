package capture

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/partitions"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// catalog is what this package asks the database, except about outbox backlogs and hidden columns. The scripts in
// testdata replace it.
type catalog interface {
	// published lists the captured tables of the publications.
	published(ctx context.Context, publications []string) ([]snapshot.Table, error)
	exists(ctx context.Context, table uint32) (bool, error)
	// describe returns a table as it is published, or nil.
	describe(ctx context.Context, table uint32) (*replication.Relation, error)
	members() membership.Catalog
	partitionCatalog() partitions.Catalog

	visible(ctx context.Context) (snapshot.MVCC, error)
	// runningBound returns an xid above those of all running transactions.
	runningBound(ctx context.Context) (checkpoint.XID, error)
	// horizonReached is replication.HorizonReached.
	horizonReached(
		ctx context.Context, bound checkpoint.XID,
	) (at checkpoint.LSN, reached bool, running []replication.RunningTransaction, err error)
}

// catalog returns the catalog behind a connection.
func (p *Planner) catalog(conn *replication.Conn) catalog {
	if p.scripted != nil {
		return p.scripted
	}
	return database{conn, p}
}

// describe returns a table as it is published, or nil.
func (p *Planner) describe(ctx context.Context, oid uint32) (*replication.Relation, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	return p.catalog(p.Conn).describe(ctx, oid)
}

type database struct {
	conn *replication.Conn
	p    *Planner
}

func (d database) published(ctx context.Context, publications []string) ([]snapshot.Table, error) {
	return d.p.Selection.Published(ctx, d.conn, publications)
}

func (d database) exists(ctx context.Context, table uint32) (bool, error) {
	described, err := replication.Describe(ctx, d.conn, []uint32{table})
	return described[table] != nil, err
}

func (d database) describe(ctx context.Context, table uint32) (*replication.Relation, error) {
	return snapshot.Describe(ctx, d.conn, d.p.Subscribed, table)
}

func (d database) members() membership.Catalog {
	return membership.NewCatalog(d.conn, d.p.Slot, d.p.Subscribed)
}

func (d database) partitionCatalog() partitions.Catalog {
	return partitions.NewCatalog(d.conn, d.p.Subscribed)
}

func (d database) visible(ctx context.Context) (snapshot.MVCC, error) {
	return snapshot.Current(ctx, d.conn)
}

func (d database) runningBound(ctx context.Context) (checkpoint.XID, error) {
	return replication.RunningBound(ctx, d.conn)
}

func (d database) horizonReached(
	ctx context.Context, bound checkpoint.XID,
) (checkpoint.LSN, bool, []replication.RunningTransaction, error) {
	return replication.HorizonReached(ctx, d.conn, bound)
}
