package snapshot

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
)

func TestNoMoreIsReadWhileALargeRowWaits(t *testing.T) {
	rel := &replication.Relation{OID: 1, Columns: []replication.Column{{Name: "id", Identity: true}, {Name: "big"}}}
	now := time.Unix(1000, 0)
	for size, waits := range map[int]bool{2 << 20: false, 2<<20 + memlimit.LargeRow: true} {
		m := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 2}, 100)
		m.Add(Table{OID: 1, Key: []string{"id"}}, checkpoint.TableProgress{State: checkpoint.TablePending})
		for _, kind := range []OrderKind{OrderPlan, OrderRange} {
			c := &Chunk{Order: m.Order(now), Shape: Shape{Relation: rel, Key: []int{0}}, Snapshot: MVCC{Xmin: 11, Xmax: 11},
				LSN: 200, Last: kind == OrderPlan}
			if kind == OrderRange {
				c.Rows.Reset(2)
				c.Rows.Add([][]byte{[]byte("1"), make([]byte, size)})
			}
			if err := m.Arrived(c, now); err != nil {
				t.Fatal(err)
			}
		}
		if got := m.Order(now) == nil; got != waits {
			t.Fatalf("after a row of %d bytes, the read waits: %t", size, got)
		}
		if !waits {
			continue
		}
		m.Reached(200)
		for found := true; found; {
			_, found = m.Next()
		}
		if m.Order(now) == nil {
			t.Error("the read does not continue after the row is sent")
		}
	}
}
