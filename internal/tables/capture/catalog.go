package capture

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Catalog is what this package asks the database, except about outbox backlogs and hidden columns. The scripts in
// testdata and the simulation replace it.
type Catalog interface {
	// Published lists the captured tables of the publications.
	Published(ctx context.Context, publications []string) ([]snapshot.Table, error)
	// Names is snapshot.Selection.Names.
	Names(ctx context.Context, s *snapshot.Selection) ([]snapshot.Table, error)
	// Access is snapshot.Access, and CheckCondition is postgres.CheckCondition.
	Access(ctx context.Context, tables []uint32) (map[uint32]error, error)
	CheckCondition(ctx context.Context, t snapshot.Table, condition string) (problem string, err error)
	Exists(ctx context.Context, table uint32) (bool, error)
	// Describe returns a table as it is published, or nil.
	Describe(ctx context.Context, table uint32) (*replication.Relation, error)
	Layouts(ctx context.Context, tables []uint32) (map[uint32]content.Layout, error)
	MemberCatalog() membership.Catalog
	PartitionCatalog() partitions.Catalog

	Visible(ctx context.Context) (snapshot.MVCC, error)
	// RunningBound returns an xid above those of all running transactions.
	RunningBound(ctx context.Context) (checkpoint.XID, error)
	// HorizonReached is replication.HorizonReached.
	HorizonReached(
		ctx context.Context, bound checkpoint.XID,
	) (at checkpoint.LSN, reached bool, running []replication.RunningTransaction, err error)
}

// catalog returns the catalog behind a connection.
func (p *Planner) catalog(conn *replication.Conn) Catalog {
	if p.Scripted != nil {
		return p.Scripted
	}
	return database{conn, p}
}

// describe returns a table as it is published, or nil.
func (p *Planner) describe(ctx context.Context, oid uint32) (*replication.Relation, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	return p.catalog(p.Conn).Describe(ctx, oid)
}

// existing returns those of some tables that exist.
func (p *Planner) existing(oids []uint32) (map[uint32]bool, error) {
	ctx, cancel := queryContext(context.Background())
	defer cancel()
	return p.catalog(p.Conn).PartitionCatalog().Existing(ctx, oids)
}

type database struct {
	conn *replication.Conn
	p    *Planner
}

// Published implements Catalog.
func (d database) Published(ctx context.Context, publications []string) ([]snapshot.Table, error) {
	tables, err := d.p.Selection.Published(ctx, d.conn, publications)
	return slices.DeleteFunc(tables, d.p.isUnfinished), err
}

// Names implements Catalog.
func (d database) Names(ctx context.Context, s *snapshot.Selection) ([]snapshot.Table, error) {
	return s.Names(ctx, d.conn, d.p.Publications)
}

// Access implements Catalog.
func (d database) Access(ctx context.Context, tables []uint32) (map[uint32]error, error) {
	return snapshot.Access(ctx, d.conn, tables)
}

// CheckCondition implements Catalog.
func (d database) CheckCondition(ctx context.Context, t snapshot.Table, condition string) (string, error) {
	return postgres.CheckCondition(ctx, d.conn, t.Schema, t.Name, condition)
}

// Exists implements Catalog.
func (d database) Exists(ctx context.Context, table uint32) (bool, error) {
	exists, err := d.PartitionCatalog().Existing(ctx, []uint32{table})
	return exists[table], err
}

// Describe implements Catalog.
func (d database) Describe(ctx context.Context, table uint32) (*replication.Relation, error) {
	return snapshot.Describe(ctx, d.conn, d.p.Subscribed, table)
}

// Layouts implements Catalog.
func (d database) Layouts(ctx context.Context, tables []uint32) (map[uint32]content.Layout, error) {
	return content.ReadLayouts(ctx, d.conn, tables)
}

// MemberCatalog implements Catalog.
func (d database) MemberCatalog() membership.Catalog {
	return membership.NewCatalog(d.conn, d.p.Slot, d.p.Subscribed)
}

// PartitionCatalog implements Catalog.
func (d database) PartitionCatalog() partitions.Catalog {
	return partitions.NewCatalog(d.conn, d.p.Subscribed, d.p.Checkpoint.LastPoll.At)
}

// Visible implements Catalog.
func (d database) Visible(ctx context.Context) (snapshot.MVCC, error) {
	return snapshot.Current(ctx, d.conn)
}

// RunningBound implements Catalog.
func (d database) RunningBound(ctx context.Context) (checkpoint.XID, error) {
	return replication.RunningBound(ctx, d.conn)
}

// HorizonReached implements Catalog.
func (d database) HorizonReached(
	ctx context.Context, bound checkpoint.XID,
) (checkpoint.LSN, bool, []replication.RunningTransaction, error) {
	return replication.HorizonReached(ctx, d.conn, bound)
}
