package snapshot

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// docs is a Merger with a table (id, state, body). Rows are written as "1 new text", with ~ for an unchanged value.
type docs struct {
	*Merger
	t   *testing.T
	rel *replication.Relation
	now time.Time
	xid checkpoint.XID // of the next transaction
}

func docsRelation(oid uint32, names ...string) *replication.Relation {
	rel := &replication.Relation{OID: oid}
	for _, name := range names {
		rel.Columns = append(rel.Columns, replication.Column{Name: name, Identity: name == "id"})
	}
	return rel
}

// newDocs begins the read of some keys, or else of all.
func newDocs(t *testing.T, o Options, keys ...[]string) *docs {
	o.ChunkRows, o.ChunkBytes, o.Readers = 10, 1<<20, 1
	d := &docs{NewMerger(o, 1), t, docsRelation(1, "id", "state", "body"), time.Unix(1000, 0), 10}
	d.add(1, keys...)
	return d
}

func (d *docs) add(oid uint32, keys ...[]string) {
	p := checkpoint.TableProgress{State: checkpoint.TableReading, Key: []string{"id"}, Again: keys}
	if keys == nil {
		p.Ranges = []checkpoint.Range{{}}
	}
	d.Add(Table{OID: oid, Schema: "s", Name: "docs", Key: p.Key, Estimate: 2}, p)
}

// read executes the next order.
func (d *docs) read(rows ...string) *Chunk {
	d.t.Helper()
	c := &Chunk{Order: d.Order(d.now), Shape: Shape{Relation: d.rel, Key: []int{0}},
		Snapshot: MVCC{Xmin: d.xid, Xmax: d.xid}, LSN: 1, Last: true}
	if c.Order == nil {
		d.t.Fatal("no order")
	}
	c.Rows.Reset(len(d.rel.Columns))
	for _, row := range rows {
		var values [][]byte
		for _, v := range tupleOf(row) {
			values = append(values, v.Text)
		}
		c.Rows.Add(values)
	}
	return c
}

func (d *docs) arrive(c *Chunk) {
	d.t.Helper()
	if err := d.Arrived(c, d.now); err != nil {
		d.t.Fatal(err)
	}
}

func (d *docs) stream(op replication.Op, before, after string) *replication.Change {
	lsn := checkpoint.LSN(d.xid)
	c := &replication.Change{Op: op, Relation: d.rel, Old: tupleOf(before), New: tupleOf(after),
		Txn: &replication.Transaction{CommitLSN: lsn}}
	d.Begin(d.xid, lsn)
	d.Change(c)
	d.Reached(lsn + 1)
	d.xid++
	return c
}

func (d *docs) wantRows(want string, done bool) {
	d.t.Helper()
	var rows []string
	for row, ok := d.Next(); ok; row, ok = d.Next() {
		rows = append(rows, wordsOf(row.Tuple))
	}
	if got := strings.Join(rows, ", "); got != want || d.Active() == done {
		d.t.Fatalf("rows %q, done %t; want %q, %t", got, !d.Active(), want, done)
	}
}

func tupleOf(row string) (t replication.Tuple) {
	for _, word := range strings.Fields(row) {
		v := replication.Value{Kind: replication.ValueText, Text: []byte(word)}
		if word == "~" {
			v = replication.Value{Kind: replication.ValueUnchanged}
		}
		t = append(t, v)
	}
	return t
}

func wordsOf(t replication.Tuple) string {
	words := make([]string, len(t))
	for i, v := range t {
		if words[i] = string(v.Text); v.Kind == replication.ValueUnchanged {
			words[i] = "~"
		}
	}
	return strings.Join(words, " ")
}

func TestAChunkCompletesNoChangeAfterASkippedOne(t *testing.T) {
	for _, inMemory := range []bool{true, false} {
		for _, oldRow := range []string{"1 a new", ""} {
			skips := true
			d := newDocs(t, Options{Skips: func(*replication.Change) bool { return skips }})
			c := d.read("1 a old")
			if inMemory {
				d.arrive(c)
			}
			d.stream(replication.OpUpdate, "1 a old", "1 a new")
			if skips = false; !inMemory {
				d.arrive(c)
			}
			if got := wordsOf(d.stream(replication.OpUpdate, oldRow, "1 b ~").New); got != "1 b ~" {
				t.Errorf("in memory %t, old row %q: the update becomes %q", inMemory, oldRow, got)
			}
			d.wantRows("", oldRow != "") // without the old row, the key is read again
		}
	}
}

func TestAnOmittedColumnCausesNoReread(t *testing.T) {
	d := newDocs(t, Options{})
	d.o.Omits = func(*replication.Relation) []int { return []int{2} }
	c := d.read("1 a -")
	d.stream(replication.OpUpdate, "", "1 b ~")
	d.arrive(c)
	d.wantRows("", true)
}

func TestARereadHasTheLastValueOfEachColumn(t *testing.T) {
	d := newDocs(t, Options{}, []string{"1"})
	c := d.read("1 a old")
	d.stream(replication.OpUpdate, "", "1 ~ new")
	d.stream(replication.OpUpdate, "", "1 b ~")
	d.stream(replication.OpUpdate, "", "1 c ~")
	d.arrive(c)
	d.wantRows("1 c new", true)
}

func TestARecordThatALookupCompletesReplacesAReread(t *testing.T) {
	d := newDocs(t, Options{}, []string{"1"}, []string{"2"})
	c := d.read("1 a one", "2 a two")
	d.Completed(d.stream(replication.OpUpdate, "", "1 b ~"))
	d.arrive(c)
	d.wantRows("2 a two", true)
}

func TestARereadTakesNoValuesAcrossDDL(t *testing.T) {
	d := newDocs(t, Options{}, []string{"1"})
	c := d.read("1 a text")
	d.rel = docsRelation(1, "id", "body", "secret")
	d.stream(replication.OpUpdate, "", "1 ~ s")
	d.arrive(c)
	d.wantRows("", false)
	d.arrive(d.read("1 text s"))
	d.wantRows("1 text s", true)
}

func TestADeadLetterDoesNotReplaceAReread(t *testing.T) {
	d := newDocs(t, Options{}, []string{"1"})
	c := d.read("1 a old")
	d.NotSent(d.stream(replication.OpUpdate, "", "1 unfit new"))
	d.stream(replication.OpUpdate, "", "1 b ~")
	d.arrive(c)
	d.wantRows("1 b new", true)
}

func TestADeadLetterDoesNotReplaceTheRowOfARange(t *testing.T) {
	for _, inMemory := range []bool{true, false} {
		d := newDocs(t, Options{})
		c := d.read("1 a old")
		if inMemory {
			d.arrive(c)
		}
		d.NotSent(d.stream(replication.OpUpdate, "", "1 unfit new"))
		if !inMemory {
			d.arrive(c)
		}
		d.stream(replication.OpUpdate, "", "1 b ~")
		d.wantRows("", false)
		d.arrive(d.read("1 b new"))
		d.wantRows("1 b new", true)
	}
}

func TestForgottenChangesNeedNoEndOfAnOlderTransaction(t *testing.T) {
	d := newDocs(t, Options{MaxPassed: 4})
	besideOld := func() MVCC { return MVCC{Xmin: 5, Xmax: d.xid, Running: []checkpoint.XID{5}} }
	c := d.read("1 a text")
	c.Snapshot = besideOld()
	for range 20 {
		d.stream(replication.OpUpdate, "", "1 b ~")
		d.Saw(besideOld())
	}
	d.arrive(c)
	d.now = d.now.Add(retryAfter)
	c = d.read("1 b text")
	c.Snapshot = besideOld()
	d.arrive(c)
	d.wantRows("1 b text", true)
}

func TestAReadStartsOverIfItsKeySortsDifferentlyAfterARestart(t *testing.T) {
	d := newDocs(t, Options{})
	c := d.read("300 a b")
	c.keyOrder, c.Last = "integer_ops", false
	d.arrive(c)
	d.wantRows("300 a b", false)
	d.Add(c.Order.Table, d.Progress()[1])
	c = d.read()
	c.keyOrder = "text_ops default"
	d.arrive(c)
	d.wantRows("", false)
	if o := d.read().Order; o.Kind != OrderPlan {
		t.Errorf("the next order is of kind %d, want a plan", o.Kind)
	}
}

func TestRowsThatKeepEnteringAFilterStarveNoOtherTable(t *testing.T) {
	d := newDocs(t, Options{}, []string{"1"})
	d.add(2, []string{"1"})
	d.add(3)
	for range 10 {
		c := d.read()
		if c.Order.Table.OID == 3 {
			return
		}
		d.rel = docsRelation(c.Order.Table.OID, "id", "state", "body")
		d.stream(replication.OpCreate, "", d.xid.String()+" a ~")
		d.arrive(c)
		d.wantRows("", false)
	}
	t.Error("the third table gets no order")
}

func TestAReadWithoutProgressNamesItsCause(t *testing.T) {
	for cause, second := range map[string]func(d *docs, first bool){
		causeSlowQuery: func(d *docs, _ bool) { d.Order(d.now) },
		"connection refused": func(d *docs, first bool) {
			if first {
				d.read().Order.failure.Store(new(errors.New("connection refused")))
			}
		},
		causeStreamLag: func(d *docs, first bool) {
			if first {
				c := d.read("1 a b")
				c.LSN = 1000
				d.arrive(c)
			}
		},
		causeDelivery: func(d *docs, first bool) {
			if first {
				d.arrive(d.read("1 a b"))
			}
		},
		causeInvisible: func(d *docs, first bool) {
			if first {
				d.stream(replication.OpCreate, "", "1 a ~")
				d.xid--
			}
			d.arrive(d.read())
			d.wantRows("", false)
		},
		causeTooManyKeys: func(d *docs, _ bool) { // rows are sent all the time
			d.stream(replication.OpCreate, "", d.xid.String()+" a ~")
			c := d.read((d.xid - 1).String() + " a b")
			d.stream(replication.OpCreate, "", d.xid.String()+" a ~")
			d.arrive(c)
			d.wantRows((d.xid-2).String()+" a b", false)
		},
	} {
		d := newDocs(t, Options{}, []string{"1"})
		var stall string
		for i := range 50 {
			second(d, i == 0)
			if _, stall = d.Outlook(1, d.now); stall != "" && i < 30 {
				t.Fatalf("after %d s: %s", i, stall)
			}
			d.now = d.now.Add(time.Second)
		}
		if want := "the read of s.docs makes no progress: " + cause; stall != want {
			t.Errorf("%q, want %q", stall, want)
		}
	}
}

func TestAReadThatAdvancesSlowlyIsNoStall(t *testing.T) {
	d := newDocs(t, Options{})
	d.add(2) // waits for its turn
	d.arrive(d.read("1 a b", "2 a b"))
	for want := int64(2); want >= 0; want-- {
		remaining, stall := d.Outlook(1, d.now)
		if _, other := d.Outlook(2, d.now); remaining != want || stall+other != "" {
			t.Errorf("%d rows remain, want %d: %s", remaining, want, stall+other)
		}
		d.Next()
		d.now = d.now.Add(stallAfter - time.Second)
	}
}
