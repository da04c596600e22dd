package snapshot

import (
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestTheProgressEndsBeforeARowThatIsPutBack(t *testing.T) {
	rel := &replication.Relation{OID: 1, Columns: []replication.Column{{Name: "id", TypeOID: 23, Identity: true}}}
	shape, seen, now := Shape{Relation: rel, Key: []int{0}, Estimate: 4}, MVCC{Xmin: 10, Xmax: 10}, time.Unix(1000, 0)
	m := NewMerger(Options{ChunkRows: 2, ChunkBytes: 1 << 20, Readers: 1, SlotSnapshot: seen}, 100)
	m.Add(Table{OID: 1, Key: []string{"id"}, Outbox: true}, checkpoint.TableProgress{State: checkpoint.TablePending})
	if err := m.Arrived(&Chunk{Order: m.Order(now), Shape: shape, Snapshot: seen, End: []string{"4"}}, now); err != nil {
		t.Fatal(err)
	}
	var after []string
	var sent int64
	for _, ids := range [][]string{{"1", "2"}, {"3", "4"}} {
		chunk := &Chunk{Order: m.Order(now), Shape: shape, Snapshot: seen, LSN: 100}
		chunk.Rows.Reset(1)
		for _, id := range ids {
			chunk.Rows.Add([][]byte{[]byte(id)})
		}
		if err := m.Arrived(chunk, now); err != nil {
			t.Fatal(err)
		}
		for _, id := range ids {
			m.Next()
			m.Known(1) // moves the range to the cursor
			if !m.PutBack() {
				t.Fatalf("row %s cannot be put back", id)
			}
			if p := m.Progress()[1]; !slices.Equal(p.Ranges[0].After, after) || p.Rows != sent {
				t.Fatalf("before row %s, the progress is %+v", id, p)
			}
			if row, ok := m.Next(); !ok || string(row.Tuple[0].Text) != id {
				t.Fatalf("got %+v instead of row %s", row, id)
			}
			after, sent = []string{id}, sent+1
		}
		m.Next()
	}
}
