package membership

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Catalog is what a poll asks the database. The functions of package replication describe each answer.
type Catalog interface {
	Members(ctx context.Context, tables []uint32) (replication.Members, error)
	// LastAltered returns the latest 32-bit xid at which ALTER TABLE may have rewritten a table, or 0.
	LastAltered(ctx context.Context, oid uint32) (uint32, error)
	ImpliedKeys(ctx context.Context, tables []uint32) (map[uint32][]string, error)
	DeferrableIndexes(ctx context.Context) (map[uint32][]replication.UniqueIndex, error)
	Judge(
		ctx context.Context, old, now checkpoint.Member, before checkpoint.CatalogPoll,
	) (d replication.Difference, rewrite uint32, err error)
	// KeyKept reports whether a new primary key on the same columns is harmless. former is the OID of the old one.
	KeyKept(ctx context.Context, table, former uint32, before checkpoint.CatalogPoll) (bool, error)
	WALEnd(ctx context.Context) (checkpoint.LSN, error)
}

// NewCatalog returns the Catalog of a database, for the publications that the stream of slot subscribes to.
func NewCatalog(conn *replication.Conn, slot string, publications []string) Catalog {
	return database{conn, slot, publications}
}

type database struct {
	conn         *replication.Conn
	slot         string
	publications []string
}

// Members implements Catalog.
func (d database) Members(ctx context.Context, tables []uint32) (replication.Members, error) {
	return replication.ReadMembers(ctx, d.conn, d.slot, d.publications, tables)
}

// ImpliedKeys implements Catalog.
func (d database) ImpliedKeys(ctx context.Context, tables []uint32) (map[uint32][]string, error) {
	return replication.ImpliedKeys(ctx, d.conn, tables)
}

// DeferrableIndexes implements Catalog.
func (d database) DeferrableIndexes(ctx context.Context) (map[uint32][]replication.UniqueIndex, error) {
	return replication.DeferrableIndexes(ctx, d.conn)
}

// Judge implements Catalog.
func (d database) Judge(
	ctx context.Context, old, now checkpoint.Member, before checkpoint.CatalogPoll,
) (replication.Difference, uint32, error) {
	return replication.JudgeMember(ctx, d.conn, old, now, before)
}

// KeyKept has two proofs. ALTER TABLE reuses the index when it widens a key, so a file that is older than the former
// constraint has kept the key unique. Or the table's row is unchanged, so its replica identity was an index all along.
// Tracker.LendKey then notices any change that was written while there was none.
func (d database) KeyKept(
	ctx context.Context, table, former uint32, before checkpoint.CatalogPoll,
) (kept bool, err error) {
	err = postgres.QueryRow(ctx, d.conn, `
SELECT EXISTS (
  SELECT FROM pg_catalog.pg_constraint k JOIN pg_catalog.pg_class i ON i.oid = k.conindid
   WHERE k.conrelid = $1 AND k.contype = 'p' AND i.relfilenode BETWEEN 1 AND $2 AND k.oid > $2
) OR EXISTS (
  SELECT FROM pg_catalog.pg_class c
   WHERE c.oid = $1 AND c.relreplident IN ('d', 'i') AND age(c.xmin) > age($3::text::xid) AND age($3::text::xid) >= 0
)`, table, former, fmt.Sprint(uint32(before.Horizon))).Scan(&kept)
	if err != nil {
		return false, fmt.Errorf("inspect the new key of table %d: %w", table, err)
	}
	return kept, nil
}

// WALEnd implements Catalog.
func (d database) WALEnd(ctx context.Context) (checkpoint.LSN, error) {
	return replication.ReadWALEnd(ctx, d.conn)
}
