package capture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// fakeDatabase is the catalog, the rows and the WAL that a script changes. Every command is one transaction. Its xid is
// a tenth of its commit LSN, and it ends 10 later.
type fakeDatabase struct {
	Catalog // nil: no script has signals

	selection *snapshot.Selection
	tables    map[string]*fakeTable // by name; includes partitions
	lastOID   uint32
	end       checkpoint.LSN
	wal       []fakeTxn
	open      checkpoint.XID // a transaction that keeps running, or 0
	invisible *fakeTable     // created by that transaction
	failing   bool           // the next query for members fails
}

type fakeTable struct {
	oid        uint32
	name       string
	key        []string
	rows       []string
	entry      uint32 // its row in the publication; 0 if it is not published
	file       uint32
	fileXID    uint32 // created the file
	rewritten  uint32 // the last xid that computed new values
	locked     bool
	unindexed  bool   // its key has no unique index
	constraint uint32 // of the key
	full       bool   // replica identity
	types      string // as in a member

	partitioned bool
	parent      *fakeTable
	link        uint32
	born        bool // as a partition
}

type fakeTxn struct {
	replication.Transaction
	changes []replication.Change
}

func (d *fakeDatabase) xid() checkpoint.XID { return checkpoint.XID(d.end / 10) }

func (d *fakeDatabase) newOID() uint32 {
	d.lastOID++
	return d.lastOID
}

func (d *fakeDatabase) commit(changes []replication.Change) {
	txn := replication.Transaction{XID: d.xid(), CommitLSN: d.end, EndLSN: d.end + 10, CommitTime: time.Now()}
	d.wal, d.end = append(d.wal, fakeTxn{txn, changes}), txn.EndLSN
}

func (d *fakeDatabase) sorted() []*fakeTable {
	return slices.SortedFunc(maps.Values(d.tables), func(a, b *fakeTable) int { return int(a.oid) - int(b.oid) })
}

func (d *fakeDatabase) byOID(oid uint32) *fakeTable {
	for _, t := range d.tables {
		if t.oid == oid {
			return t
		}
	}
	return nil
}

// leaves returns the tables that hold the rows of t.
func (d *fakeDatabase) leaves(t *fakeTable) []*fakeTable {
	if !t.partitioned {
		return []*fakeTable{t}
	}
	return slices.DeleteFunc(d.sorted(), func(p *fakeTable) bool { return p.parent != t })
}

// columns returns the hashes of id and v. Most scripts do without them, which keeps their traces short.
func (t *fakeTable) columns() string {
	if t.types == "" {
		return ""
	}
	return "uAu3,njZp"
}

func (t *fakeTable) relation() *replication.Relation {
	const text = 25
	rel := &replication.Relation{OID: t.oid, Schema: "s", Name: t.name, Identity: replication.IdentityDefault}
	for _, name := range []string{"id", "v"} {
		rel.Columns = append(rel.Columns,
			replication.Column{Name: name, TypeOID: text, Identity: slices.Contains(t.key, name)})
	}
	return rel
}

// read executes an order.
func (d *fakeDatabase) read(o *snapshot.Order) []*snapshot.Chunk {
	c := snapshot.Chunk{Order: o, Snapshot: d.mvcc(), LSN: d.end, Time: time.Now(), Last: true}
	t := d.byOID(o.Table.OID)
	if c.Gone = t == nil || t.entry == 0; c.Gone || o.Kind == snapshot.OrderSnapshot {
		return []*snapshot.Chunk{&c}
	}
	c.Shape = snapshot.Shape{Relation: t.relation(), Whole: t.key == nil || t.unindexed, Estimate: -1}
	c.Shape.Key = c.Shape.Relation.Key()
	if o.Kind == snapshot.OrderPlan {
		return []*snapshot.Chunk{&c}
	}
	opening := c
	opening.Last = false
	c.Rows.Reset(2)
	parts, _, _ := strings.Cut(o.Where, " AND ")
	selected := strings.FieldsFunc(parts, func(r rune) bool { return r < '0' || r > '9' })
	for _, leaf := range d.leaves(t) {
		if strings.HasPrefix(o.Where, "tableoid") && !slices.Contains(selected, fmt.Sprint(leaf.oid)) {
			continue
		}
		for _, row := range leaf.rows {
			c.Rows.Add([][]byte{[]byte(row), []byte(row)})
		}
	}
	if o.Kind == snapshot.OrderWhole {
		return []*snapshot.Chunk{&opening, &c}
	}
	return []*snapshot.Chunk{&c}
}

func (d *fakeDatabase) mvcc() snapshot.MVCC {
	if d.open != 0 {
		return snapshot.MVCC{Xmin: d.open, Xmax: d.xid(), Running: []checkpoint.XID{d.open}}
	}
	return snapshot.MVCC{Xmin: d.xid(), Xmax: d.xid()}
}

var errLocked = &pgconn.PgError{Code: replication.CodeLockNotAvailable}

// catalog

func (d *fakeDatabase) Published(context.Context, []string) (tables []snapshot.Table, _ error) {
	for _, t := range d.sorted() {
		if t.entry == 0 || d.selection.SetAside()[t.oid] {
			continue
		}
		listed := snapshot.Table{OID: t.oid, Schema: "s", Name: t.name, Key: t.key, Whole: t.key == nil || t.unindexed}
		for _, leaf := range d.leaves(t) {
			listed.Estimate += int64(len(leaf.rows))
		}
		tables = append(tables, listed)
	}
	return tables, nil
}

func (d *fakeDatabase) Describe(_ context.Context, oid uint32) (*replication.Relation, error) {
	if t := d.byOID(oid); t != nil && t.entry != 0 {
		return t.relation(), nil
	}
	return nil, nil
}

func (d *fakeDatabase) Exists(_ context.Context, oid uint32) (bool, error) {
	return d.byOID(oid) != nil, nil
}
func (d *fakeDatabase) MemberCatalog() membership.Catalog                    { return d }
func (d *fakeDatabase) PartitionCatalog() partitions.Catalog                 { return d }
func (d *fakeDatabase) Visible(context.Context) (snapshot.MVCC, error)       { return d.mvcc(), nil }
func (d *fakeDatabase) RunningBound(context.Context) (checkpoint.XID, error) { return d.xid(), nil }
func (d *fakeDatabase) WALEnd(context.Context) (checkpoint.LSN, error)       { return d.end, nil }

func (d *fakeDatabase) HorizonReached(
	_ context.Context, bound checkpoint.XID,
) (checkpoint.LSN, bool, []replication.RunningTransaction, error) {
	if d.open != 0 && d.open < bound {
		return 0, false, []replication.RunningTransaction{{PID: 1, XID: d.open, User: "app", Database: "db"}}, nil
	}
	return d.end, true, nil, nil
}

// membership.Catalog

func (d *fakeDatabase) Members(_ context.Context, oids []uint32) (replication.Members, error) {
	m := replication.Members{
		Poll: checkpoint.CatalogPoll{LSN: d.end, Horizon: d.mvcc().Xmin}, List: map[uint32]checkpoint.Member{},
	}
	if d.failing {
		d.failing = false
		return m, context.DeadlineExceeded
	}
	for _, oid := range oids {
		t := d.byOID(oid)
		m.List[oid] = checkpoint.Member{
			OID: oid, Key: t.key, File: fmt.Sprint(t.file),
			Entries:    []checkpoint.Entry{{Row: t.entry, Added: t.entry, Sends: "iudt"}},
			Constraint: t.constraint, Types: t.types, Columns: t.columns(),
		}
	}
	return m, nil
}

func (d *fakeDatabase) ImpliedKeys(context.Context, []uint32) (map[uint32][]string, error) {
	return nil, nil
}

func (d *fakeDatabase) DeferrableIndexes(context.Context) (map[uint32][]replication.UniqueIndex, error) {
	return nil, nil
}

func (d *fakeDatabase) Judge(
	_ context.Context, old, now checkpoint.Member, before checkpoint.CatalogPoll,
) (replication.Difference, uint32, error) {
	t := d.byOID(now.OID)
	switch difference := replication.CompareMembers(old, now); {
	case difference != replication.DifferenceNone || old.File == now.File || old.File == "":
		return difference, 0, nil
	case t.locked:
		return "", 0, errLocked
	case checkpoint.XID(t.rewritten) >= before.Horizon:
		return replication.DifferenceRewritten, t.fileXID, nil
	}
	return replication.DifferenceNone, 0, nil
}

func (d *fakeDatabase) KeyKept(_ context.Context, oid, _ uint32, _ checkpoint.CatalogPoll) (bool, error) {
	return !d.byOID(oid).full, nil
}

// partitions.Catalog

func (d *fakeDatabase) Trees(
	_ context.Context, oids []uint32, digest string,
) (trees []replication.PartitionTree, _ string, _ error) {
	for _, oid := range oids {
		t := d.byOID(oid)
		if !t.partitioned {
			continue
		}
		tree := replication.PartitionTree{Root: oid}
		for _, p := range d.leaves(t) {
			tree.Parts = append(tree.Parts, replication.Part{
				OID: p.oid, Parent: oid, Name: "s." + p.name, Link: p.link, File: p.file, Leaf: true,
				CreatedAsPartition: p.born,
			})
		}
		trees = append(trees, tree)
	}
	if now := fmt.Sprint(trees); now != digest {
		return trees, now, nil
	}
	return nil, digest, nil
}

func (d *fakeDatabase) Existing(_ context.Context, oids []uint32) (map[uint32]bool, error) {
	exists := map[uint32]bool{}
	for _, oid := range oids {
		if d.byOID(oid) != nil {
			exists[oid] = true
		}
	}
	return exists, nil
}

func (d *fakeDatabase) Removals(context.Context, uint32) (deletes, truncates bool, _ error) {
	return true, true, nil
}

func (d *fakeDatabase) Bounds(_ context.Context, oids []uint32) (map[uint32]replication.PartBounds, error) {
	bounds := map[uint32]replication.PartBounds{}
	for _, oid := range oids {
		if t := d.byOID(oid); t != nil && t.locked {
			return nil, errLocked
		} else if t != nil {
			bounds[oid] = replication.PartBounds{Rows: len(t.rows) > 0, Condition: "in " + t.name}
		}
	}
	return bounds, nil
}

func (d *fakeDatabase) NewFile(_ context.Context, oid uint32) (replication.NewFile, error) {
	t := d.byOID(oid)
	if t.locked {
		return replication.NewFile{}, errLocked
	}
	rows := len(t.rows) > 0
	return replication.NewFile{XID: t.fileXID, Empty: !rows, Pages: rows, Kept: rows}, nil
}

func (*fakeDatabase) LastAltered(context.Context, uint32) (uint32, error) { return 0, nil }

func (*fakeDatabase) Layouts(context.Context, []uint32) (map[uint32]content.Layout, error) {
	return map[uint32]content.Layout{}, nil
}
