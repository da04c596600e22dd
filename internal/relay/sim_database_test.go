package relay

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// simDatabase is the tables and the WAL. Transactions run one at a time. An xid is a tenth of its commit LSN, and the
// commit ends 10 later.
type simDatabase struct {
	tables  []simTable
	drafts  []*simTable
	lastOID uint32
	wal     []simTxn // the first creates the tables
	end     checkpoint.LSN
	slot    checkpoint.LSN // its confirmed position
	// versions has every row that was ever written. It survives a restore, so that its indexes stay unique.
	versions []rowVersion

	hasLayouts  bool // the catalog shows the names and defaults of columns
	columnNames int  // how many were made up; it survives a restore too
}

// simTable has the columns id and v, which both have a row's word, and n, which has the index of its version.
type simTable struct {
	id    string // a, b or k; unlike its name and OID, it never changes
	rel   *replication.Relation
	key   []string
	rows  []simRow      // by word; an edit must copy them
	extra []extraColumn // they follow n; an edit must copy them

	entry     uint32 // its row in the publication
	file      uint32
	truncated uint32 // the xid that has made the file, if that was by a truncate
	rewritten uint32 // the last xid that has made a file with other rows
	retyped   int
	parts     []replication.Part // of a draft that is partitioned
}

type simRow struct {
	word    string
	version int
}

type rowVersion struct {
	at       checkpoint.Cut // of the change that has written it
	first    int            // the version that was inserted
	poisoned bool           // it becomes a dead letter
}

type simTxn struct {
	replication.Transaction
	changes []replication.Change // those that are published
	signal  bool                 // it is a valid signal
	tables  []simTable           // afterwards
	lastOID uint32
}

const simStart = 100

func newSimDatabase(keyless, hasLayouts bool) *simDatabase {
	d := &simDatabase{end: simStart - 10, slot: simStart, lastOID: signalOID, hasLayouts: hasLayouts}
	d.tables = []simTable{{id: "a", key: []string{"id"}}, {id: "b", key: []string{"v"}}}
	if keyless {
		d.tables = append(d.tables, simTable{id: "k"})
	}
	for i := range d.tables {
		t := &d.tables[i]
		if hasLayouts && t.key != nil {
			t.extra = []extraColumn{{name: "large"}}
		}
		t.define(d.newOID(), t.id)
		t.entry, t.file = t.rel.OID, t.rel.OID
		for word := range 6 {
			t.rows = append(t.rows, d.newRow(strconv.Itoa(word), 0))
		}
	}
	d.commit(nil)
	return d
}

// define gives the table a new Relation, as DDL does.
func (t *simTable) define(oid uint32, name string) {
	columns := []string{"id", "v", "n"}
	for _, c := range t.extra {
		columns = append(columns, c.name)
	}
	t.rel = textRelation(oid, name, columns...)
	if t.key == nil {
		t.rel.Identity = replication.IdentityFull
	}
	for i, c := range t.rel.Columns {
		t.rel.Columns[i].Identity = t.key == nil || slices.Contains(t.key, c.Name)
	}
}

func textRelation(oid uint32, name string, columns ...string) *replication.Relation {
	const text = 25
	rel := &replication.Relation{OID: oid, Schema: "s", Name: name, Identity: replication.IdentityDefault}
	for _, name := range columns {
		rel.Columns = append(rel.Columns, replication.Column{Name: name, TypeOID: text})
	}
	return rel
}

func textTuple(values ...string) (t replication.Tuple) {
	for _, v := range values {
		t = append(t, replication.Value{Kind: replication.ValueText, Text: []byte(v)})
	}
	return t
}

func (t *simTable) String() string { return "s." + t.rel.Name }

// find returns the place of a word's first row, and whether there is one.
func (t *simTable) find(word string) (int, bool) {
	return slices.BinarySearchFunc(t.rows, word, func(r simRow, w string) int { return strings.Compare(r.word, w) })
}

// newRow returns a row that the open transaction inserts with its change seq.
func (d *simDatabase) newRow(word string, seq int) simRow {
	at := checkpoint.Cut{CommitLSN: d.end, Changes: uint64(seq)}
	d.versions = append(d.versions, rowVersion{at: at, first: len(d.versions)})
	return simRow{word, len(d.versions) - 1}
}

// update is newRow for the next version of a row.
func (d *simDatabase) update(old simRow, seq int, poisoned bool) simRow {
	r := d.newRow(old.word, seq)
	d.versions[r.version].first, d.versions[r.version].poisoned = d.versions[old.version].first, poisoned
	return r
}

func (d *simDatabase) tuple(t *simTable, r simRow) replication.Tuple {
	if d.versions[r.version].poisoned {
		return t.withExtraValues(r.word, r.word, "\xff")
	}
	return t.withExtraValues(r.word, r.word, strconv.Itoa(r.version))
}

func (d *simDatabase) xid() checkpoint.XID { return checkpoint.XID(d.end / 10) }

func (d *simDatabase) mvcc() snapshot.MVCC { return snapshot.MVCC{Xmin: d.xid(), Xmax: d.xid()} }

func (d *simDatabase) newOID() uint32 {
	d.lastOID++
	return d.lastOID
}

func (d *simDatabase) commit(changes []replication.Change) *simTxn {
	txn := replication.Transaction{XID: d.xid(), CommitLSN: d.end, EndLSN: d.end + 10, CommitTime: time.Now().UTC()}
	d.wal = append(d.wal, simTxn{Transaction: txn, changes: changes, tables: slices.Clone(d.tables), lastOID: d.lastOID})
	d.end = txn.EndLSN
	return &d.wal[len(d.wal)-1]
}

// after returns the index of the first transaction that ends after lsn.
func (d *simDatabase) after(lsn checkpoint.LSN) int {
	return min(int(max(lsn, simStart)-simStart)/10+1, len(d.wal))
}

// restore keeps only the first n transactions.
func (d *simDatabase) restore(n int) {
	last := d.wal[n-1]
	d.wal, d.end, d.lastOID, d.slot = d.wal[:n:n], last.EndLSN, last.lastOID, min(d.slot, last.EndLSN)
	copy(d.tables, last.tables)
}

func (d *simDatabase) all() (tables []*simTable) {
	for i := range d.tables {
		tables = append(tables, &d.tables[i])
	}
	return append(tables, d.drafts...)
}

func (d *simDatabase) byOID(oid uint32) *simTable {
	for _, t := range d.all() {
		if t.rel.OID == oid {
			return t
		}
	}
	return nil
}

// tableOf returns the table that has, or had, a name. Each name begins with its table's id.
func tableOf(tables []simTable, name string) *simTable {
	return &tables[strings.IndexByte("abk", strings.TrimPrefix(name, "s.")[0])]
}
