package snapshot

import (
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A row that enters a row filter arrives as an insert without its large values. No range of a limited read may have it.
func TestAConditionDoesNotKeepAnEnteringRowFromBeingCompleted(t *testing.T) {
	rel := &replication.Relation{OID: 1, Columns: []replication.Column{{Name: "id", Identity: true}, {Name: "big"}}}
	shape, now := Shape{Relation: rel, Key: []int{0}}, time.Unix(1000, 0)
	for name, c := range map[string]struct {
		request *checkpoint.Request
		first   string
	}{
		"a request":             {request: &checkpoint.Request{Where: "id < 5"}},
		"an attached partition": {request: &checkpoint.Request{Where: "tableoid IN (2)", Parts: []uint32{2}}},
		"snapshot.rows":         {first: "id < 5"},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1, FirstRows: func(Table) string { return c.first }}
			def := Table{OID: 1, Key: []string{"id"}, Where: "the row filter"}
			m := NewMerger(o, 100)
			enter := func(xid checkpoint.XID, id string) {
				m.Begin(xid, 100)
				m.Change(&replication.Change{Op: replication.OpCreate, Relation: rel, Txn: &replication.Transaction{CommitLSN: 150},
					New: replication.Tuple{{Kind: replication.ValueText, Text: []byte(id)}, {Kind: replication.ValueUnchanged}}})
				m.Reached(200)
			}
			m.Add(def, checkpoint.TableProgress{State: checkpoint.TablePending, Request: c.request})
			m.Note(1)
			enter(10, "7") // before the plan, and before a restart
			stored := m.Progress()[1]
			m = NewMerger(o, 200)
			m.Add(def, stored)
			for _, kind := range []OrderKind{OrderPlan, OrderRange} {
				order := m.Order(now)
				if order == nil || order.Kind != kind || order.Where == "" {
					t.Fatalf("order %+v, want a limited one of kind %d", order, kind)
				}
				chunk := &Chunk{Order: order, Shape: shape, Snapshot: MVCC{Xmin: 11, Xmax: 11}, LSN: 200, Last: true}
				if err := m.Arrived(chunk, now); err != nil {
					t.Fatal(err)
				}
			}
			enter(11, "8")
			m.Next()
			m.Paused(now)
			order := m.Order(now)
			if order == nil || !slices.Equal(slices.Concat(order.Keys...), []string{"7", "8"}) || order.Where != "" ||
				order.Table.Where != def.Where {
				t.Errorf("order %+v, want both keys with only the row filter", order)
			}

			def.HiddenKey = true
			m.Add(def, checkpoint.TableProgress{State: checkpoint.TablePending, Request: c.request})
			enter(12, "9")
			if keys := m.Progress()[1].Again; keys != nil {
				t.Errorf("the checkpoint has the hidden keys %q", keys)
			}
		})
	}
}

// A whole read is interrupted, and its table has a key at the restart. The truncate erases rows outside the condition.
func TestAReadThatStartsOverWithATruncateHasNoCondition(t *testing.T) {
	for name, c := range map[string]struct {
		request *checkpoint.Request
		first   string
	}{
		"a request":     {request: &checkpoint.Request{ID: "1", Where: "id < 5"}},
		"for all rows":  {request: &checkpoint.Request{ID: "1"}},
		"snapshot.rows": {first: "id < 5"},
	} {
		m := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1, FirstRows: func(Table) string { return c.first }}, 100)
		m.Add(Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{State: checkpoint.TableReading, Whole: true, Request: c.request})
		if table := m.tables[1]; !table.truncateDue || table.condition() != "" {
			t.Errorf("%s: truncate %v, condition %q; want a truncate and all rows", name, table.truncateDue, table.condition())
		}
		if p, _ := m.Known(1); p.Optional(false) {
			t.Errorf("%s: a cancel would not warn", name)
		}
	}
}

// Changes were dropped while the read was whole. A pause stores the progress before the truncate is sent.
func TestAnOwedTruncateSurvivesAPauseAndASecondRestart(t *testing.T) {
	o, def := Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1}, Table{OID: 1, Key: []string{"id"}}
	m := NewMerger(o, 100)
	m.Add(def, checkpoint.TableProgress{State: checkpoint.TableReading, Whole: true})
	m.Suspend(1, time.Unix(1000, 0))
	stored := m.Progress()[1]
	m = NewMerger(o, 100)
	m.Add(def, stored)
	if !m.tables[1].truncateDue {
		t.Errorf("no truncate is due after a restart from %+v", stored)
	}
}

// The table had no key, or another one, when it was added.
func TestAHiddenKeyThatAReadFindsIsNotStored(t *testing.T) {
	rel := &replication.Relation{OID: 1, Columns: []replication.Column{{Name: "id"}, {Name: "email", Identity: true}}}
	for _, added := range [][]string{nil, {"id"}} {
		m, now := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1}, 100), time.Unix(1000, 0)
		m.o.HidesKey = func(_ string, key []string) bool { return slices.Contains(key, "email") }
		m.Add(Table{OID: 1, Key: added}, checkpoint.TableProgress{State: checkpoint.TablePending})
		plan := &Chunk{Order: m.Order(now), Shape: Shape{Relation: rel, Key: []int{1}}, Splits: [][]string{{"a@b"}}}
		if err := m.Arrived(plan, now); err != nil {
			t.Fatal(err)
		}
		if p := m.Progress()[1]; p.State != checkpoint.TablePending || p.Ranges != nil {
			t.Errorf("added with the key %q: stored %+v, want no ranges", added, p)
		}
	}
}
