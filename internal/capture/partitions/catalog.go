package partitions

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Catalog is what this package asks the database. The functions of package replication describe each answer.
type Catalog interface {
	Trees(ctx context.Context, tables []uint32, digest string) ([]replication.PartitionTree, string, error)
	Existing(ctx context.Context, tables []uint32) (map[uint32]bool, error)
	Removals(ctx context.Context, root uint32) (deletes, truncates bool, err error)
	Bounds(ctx context.Context, parts []uint32) (map[uint32]replication.PartBounds, error)
	NewFile(ctx context.Context, part uint32) (replication.NewFile, error)
	WALEnd(ctx context.Context) (checkpoint.LSN, error)
}

// NewCatalog returns the Catalog of a database, for the publications that the stream subscribes to.
func NewCatalog(conn *replication.Conn, publications []string) Catalog {
	return database{conn, publications}
}

type database struct {
	conn         *replication.Conn
	publications []string
}

// Trees implements Catalog.
func (d database) Trees(
	ctx context.Context, tables []uint32, digest string,
) ([]replication.PartitionTree, string, error) {
	return replication.PartitionTrees(ctx, d.conn, d.publications, tables, digest)
}

// Existing implements Catalog.
func (d database) Existing(ctx context.Context, tables []uint32) (map[uint32]bool, error) {
	return replication.Existing(ctx, d.conn, tables)
}

// Removals implements Catalog.
func (d database) Removals(ctx context.Context, root uint32) (deletes, truncates bool, err error) {
	return replication.Removals(ctx, d.conn, d.publications, root)
}

// Bounds implements Catalog.
func (d database) Bounds(ctx context.Context, parts []uint32) (map[uint32]replication.PartBounds, error) {
	return replication.ReadPartBounds(ctx, d.conn, parts)
}

// NewFile implements Catalog.
func (d database) NewFile(ctx context.Context, part uint32) (replication.NewFile, error) {
	return replication.ReadNewFile(ctx, d.conn, part)
}

// WALEnd implements Catalog.
func (d database) WALEnd(ctx context.Context) (checkpoint.LSN, error) {
	db, err := replication.ReadDatabase(ctx, d.conn)
	return db.WALEnd, err
}
