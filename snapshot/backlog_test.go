package snapshot

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestTheBacklogsOfManyTenantsShareTheLimitOfChunks(t *testing.T) {
	const tenants, readers = 50, 2
	now, visible := time.Unix(1000, 0), MVCC{Xmin: 10, Xmax: 10}
	m := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: readers, SlotSnapshot: visible}, 100)
	for oid := range uint32(tenants) {
		m.Add(Table{OID: oid + 1, Key: []string{"id"}, Estimate: -1, Outbox: true},
			checkpoint.TableProgress{State: checkpoint.TablePending})
	}
	shape := Shape{Relation: &replication.Relation{Columns: []replication.Column{{Name: "id"}}}, Key: []int{0}}
	for sent := range tenants {
		for o := m.Order(now); o != nil; o = m.Order(now) {
			c := &Chunk{Order: o, Shape: shape, Snapshot: visible, End: []string{"1"}, Last: true}
			c.Rows.Reset(1)
			c.Rows.Add([][]byte{[]byte("1")})
			if err := m.Arrived(c, now); err != nil {
				t.Fatal(err)
			}
		}
		if n := m.chunksInFlight(); n > 2*readers {
			t.Fatalf("%d chunks are in memory", n)
		}
		if _, ok := m.Next(); !ok {
			t.Fatalf("no row follows the first %d", sent)
		}
	}
}
