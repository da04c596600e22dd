package snapshot

import (
	"fmt"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// keyed is a table with two columns, either of which may be its key.
func keyed(key int) (Table, Shape) {
	rel := &replication.Relation{OID: 1, Schema: "s", Name: "t", Identity: replication.IdentityDefault,
		Columns: []replication.Column{{Name: "id", TypeOID: 23}, {Name: "v", TypeOID: 25}}}
	rel.Columns[key].Identity = true
	return Table{OID: 1, Schema: "s", Name: "t", Key: []string{"id"}, Estimate: 1}, Shape{Relation: rel, Key: []int{key}, Estimate: 1}
}

// firstSnapshot is a Merger that has planned a table whose rows may be left out.
func firstSnapshot(t *testing.T, shape Shape, table Table) *Merger {
	t.Helper()
	m := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1, SlotSnapshot: MVCC{Xmin: 10, Xmax: 10}}, 100)
	m.Add(table, checkpoint.TableProgress{State: checkpoint.TablePending, Streamed: true})
	now := time.Unix(1000, 0)
	if err := m.Arrived(&Chunk{Order: m.Order(now), Shape: shape, Snapshot: MVCC{Xmin: 10, Xmax: 10}}, now); err != nil {
		t.Fatal(err)
	}
	return m
}

// Entries recorded under one key do not apply to rows identified by another.
func TestNoRowIsLeftOutOnceTheKeyIsAnotherOne(t *testing.T) {
	for key, want := range []bool{true, false} {
		table, shape := keyed(key)
		m := firstSnapshot(t, shape, table)
		if o := m.Order(time.Unix(1000, 0)); o == nil || o.Since.IsZero() == want {
			t.Errorf("key %d: order %+v, to leave rows out: want %t", key, o, want)
		}
		if p := m.Progress()[1]; p.Streamed != want {
			t.Errorf("key %d: progress %+v", key, p)
		}
		if m.Saw(MVCC{Xmin: 20, Xmax: 20}); m.Covered() == want {
			t.Errorf("key %d: the slot's snapshot is needed no more: %t", key, m.Covered())
		}
	}
}

// The changes of a table that had a key went out as they came, so that consumers have to empty it
// before all of its rows come; after a restart, too.
func TestATableThatLostItsKeyBeginsWithATruncateAfterARestart(t *testing.T) {
	table, shape := keyed(0)
	shape.Key, shape.Whole = nil, true
	p := firstSnapshot(t, shape, table).Progress()[1]
	table.Key, table.Whole = nil, true
	m := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1}, 100)
	m.Add(table, p)
	now := time.Unix(2000, 0)
	m.Reached(200)
	if o := m.Order(now); o != nil {
		t.Fatalf("order %+v before the stream stands still", o)
	}
	var o *Order
	for _, kind := range []OrderKind{OrderSnapshot, OrderWhole} {
		m.Paused(now)
		if o = m.Order(now); o == nil || o.Kind != kind {
			t.Fatalf("order %+v, want one of kind %d", o, kind)
		}
		if err := m.Arrived(&Chunk{Order: o, Shape: shape, Snapshot: MVCC{Xmin: 11, Xmax: 11}, LSN: 150}, now); err != nil {
			t.Fatal(err)
		}
	}
	if row, ok := m.Next(); ok {
		t.Fatalf("row %+v before the table's query has succeeded", row)
	}
	if err := m.Arrived(&Chunk{Order: o, Shape: shape, Last: true}, now); err != nil {
		t.Fatal(err)
	}
	if row, ok := m.Next(); !ok || !row.Truncate {
		t.Fatalf("row %+v, want a truncate", row)
	}
}

// A restart reads the keys in the checkpoint, even if their rows have been read before.
func TestAFirstSnapshotStoresNoKeyWhoseLastRecordALookupHasCompleted(t *testing.T) {
	table, shape := keyed(0)
	d := &docs{Merger: firstSnapshot(t, shape, table), t: t, rel: shape.Relation, xid: 200}
	update := func(id string) *replication.Change { return d.stream(replication.OpUpdate, "", id+" ~") }
	d.Completed(update("1"))
	d.Completed(update("2"))
	update("2")
	update("3")
	if got := fmt.Sprint(d.Progress()[1].Again); got != "[[2] [3]]" {
		t.Errorf("the keys to read are %s, want those whose last record lacks its value: 2 and 3", got)
	}
	d.Completed(update("3"))
	if got := fmt.Sprint(d.Progress()[1].Again); got != "[[2]]" {
		t.Errorf("after a complete record of 3, the keys to read are %s, want 2", got)
	}
}
