package partitions

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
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

// NewCatalog returns the Catalog of a database, for the publications that the stream subscribes to. compared is
// when the trees with which the Watcher begins were last found true.
func NewCatalog(conn *replication.Conn, publications []string, compared time.Time) Catalog {
	return database{conn, publications, compared}
}

type database struct {
	conn         *replication.Conn
	publications []string
	compared     time.Time
}

// Trees implements Catalog.
func (d database) Trees(
	ctx context.Context, tables []uint32, digest string,
) ([]replication.PartitionTree, string, error) {
	trees, now, err := replication.PartitionTrees(ctx, d.conn, d.publications, tables, digest)
	if err == nil && digest == "" && len(trees) > 0 {
		err = d.doubtReplayed(ctx, trees)
	}
	return trees, now, err
}

// doubtReplayed clears CreatedAsPartition if its proof may come from replayed WAL. A server forgets its recovery when
// it is restarted, so each start since the last comparison may hide one.
func (d database) doubtReplayed(ctx context.Context, trees []replication.PartitionTree) error {
	var replayed []uint32
	err := postgres.QueryRow(ctx, d.conn, `
SELECT array_agg(i.inhrelid ORDER BY i.inhrelid)
  FROM pg_catalog.pg_inherits i JOIN pg_catalog.pg_attribute a ON a.attrelid = i.inhrelid AND a.attname = 'tableoid'
 WHERE a.cmin = '0' AND pg_catalog.pg_postmaster_start_time() > $1::timestamptz`, d.compared).Scan(&replayed)
	if err != nil {
		return fmt.Errorf("find partitions from before the server's start: %w", err)
	}
	for _, tree := range trees {
		for i, part := range tree.Parts {
			if _, found := slices.BinarySearch(replayed, part.OID); found {
				tree.Parts[i].CreatedAsPartition = false
			}
		}
	}
	return nil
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
	return replication.ReadWALEnd(ctx, d.conn)
}
