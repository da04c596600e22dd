package relay

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// simCatalog answers the queries of capture, membership and verify.
type simCatalog struct {
	*simDatabase
	selection *snapshot.Selection
}

func (c simCatalog) Published(ctx context.Context, _ []string) ([]snapshot.Table, error) {
	return c.Names(ctx, c.selection)
}

func (c simCatalog) Names(_ context.Context, s *snapshot.Selection) ([]snapshot.Table, error) {
	return c.list(s.SetAside()), nil
}

func (d *simDatabase) list(aside map[uint32]bool) (tables []snapshot.Table) {
	for _, t := range d.all() {
		if !aside[t.rel.OID] {
			tables = append(tables, snapshot.Table{
				OID: t.rel.OID, Schema: "s", Name: t.rel.Name, Key: t.key, Whole: t.key == nil, Estimate: int64(len(t.rows)),
			})
		}
	}
	return tables
}

func (c simCatalog) Describe(_ context.Context, oid uint32) (*replication.Relation, error) {
	if t := c.byOID(oid); t != nil {
		return t.rel, nil
	}
	return nil, nil
}

func (c simCatalog) Members(_ context.Context, oids []uint32) (replication.Members, error) {
	m := replication.Members{
		Poll: checkpoint.CatalogPoll{LSN: c.end, Horizon: c.xid()}, List: map[uint32]checkpoint.Member{},
	}
	for _, oid := range oids {
		if t := c.byOID(oid); t != nil {
			member := checkpoint.Member{
				OID: oid, Key: t.key, File: strconv.Itoa(int(t.file)), Entries: []checkpoint.Entry{{Row: t.entry, Sends: "iudt"}},
				Types: "25,25," + strconv.Itoa(25+t.retyped) + strings.Repeat(",25", len(t.extra)),
			}
			if c.hasLayouts {
				member.Columns = t.layout().Names()
			}
			m.List[oid] = member
		}
	}
	return m, nil
}

// Judge follows replication.JudgeMember.
func (c simCatalog) Judge(
	_ context.Context, old, now checkpoint.Member, before checkpoint.CatalogPoll,
) (replication.Difference, uint32, error) {
	t, d := c.byOID(now.OID), replication.CompareMembers(old, now)
	if d == replication.DifferenceNone && old.File != now.File && old.File != "" &&
		checkpoint.XID(t.rewritten) >= before.Horizon {
		return replication.DifferenceRewritten, t.truncated, nil
	}
	return d, 0, nil
}

func (c simCatalog) Exists(_ context.Context, oid uint32) (bool, error) {
	return c.byOID(oid) != nil, nil
}
func (c simCatalog) Visible(context.Context) (snapshot.MVCC, error)       { return c.mvcc(), nil }
func (c simCatalog) RunningBound(context.Context) (checkpoint.XID, error) { return c.xid(), nil }
func (c simCatalog) WALEnd(context.Context) (checkpoint.LSN, error)       { return c.end, nil }
func (c simCatalog) Ping(context.Context) error                           { return nil }
func (c simCatalog) MemberCatalog() membership.Catalog                    { return c }
func (c simCatalog) PartitionCatalog() partitions.Catalog                 { return simPartitions{db: c.simDatabase} }

// No transaction is ever running, every table may be read, and none has other keys.

func (c simCatalog) Running(context.Context) (checkpoint.LSN, []uint32, error) {
	return c.end, nil, nil
}

func (c simCatalog) HorizonReached(
	context.Context, checkpoint.XID,
) (checkpoint.LSN, bool, []replication.RunningTransaction, error) {
	return c.end, true, nil, nil
}

func (simCatalog) Access(context.Context, []uint32) (map[uint32]error, error) { return nil, nil }
func (simCatalog) CheckCondition(context.Context, snapshot.Table, string) (string, error) {
	return "", nil
}
func (simCatalog) ImpliedKeys(context.Context, []uint32) (map[uint32][]string, error) {
	return nil, nil
}

func (simCatalog) DeferrableIndexes(context.Context) (map[uint32][]replication.UniqueIndex, error) {
	return nil, nil
}

func (simCatalog) KeyKept(context.Context, uint32, uint32, checkpoint.CatalogPoll) (bool, error) {
	return true, nil
}

// simPartitions answers what is asked about partitions that are only created and dropped.
type simPartitions struct {
	partitions.Catalog
	db *simDatabase
}

func (p simPartitions) Trees(
	_ context.Context, oids []uint32, digest string,
) (trees []replication.PartitionTree, _ string, _ error) {
	for _, t := range p.db.drafts {
		if t.parts != nil && slices.Contains(oids, t.rel.OID) {
			trees = append(trees, replication.PartitionTree{Root: t.rel.OID, Parts: slices.Clone(t.parts)})
		}
	}
	if now := fmt.Sprint(trees); now != digest {
		return trees, now, nil
	}
	return nil, digest, nil
}

func (p simPartitions) WALEnd(context.Context) (checkpoint.LSN, error) { return p.db.end, nil }

func (p simPartitions) Existing(_ context.Context, oids []uint32) (map[uint32]bool, error) {
	exists := map[uint32]bool{}
	for _, oid := range oids {
		if p.db.byOID(oid) != nil {
			exists[oid] = true
		}
	}
	return exists, nil
}

func (simPartitions) Removals(context.Context, uint32) (deletes, truncates bool, _ error) {
	return true, true, nil
}

func (simPartitions) Bounds(context.Context, []uint32) (map[uint32]replication.PartBounds, error) {
	return nil, nil
}

func (simCatalog) LastAltered(context.Context, uint32) (uint32, error) { return 0, nil }

func (c simCatalog) Layouts(_ context.Context, oids []uint32) (map[uint32]content.Layout, error) {
	layouts := map[uint32]content.Layout{}
	for _, oid := range oids {
		if t := c.byOID(oid); t != nil && c.hasLayouts {
			layouts[oid] = t.layout()
		}
	}
	return layouts, nil
}
