package outbox

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// A new walsender may send more or fewer rows of other tables, which shifts seq. A dead letter's row must stay.
func TestResentRowsAreFoundByTheirPlace(t *testing.T) {
	txn := &replication.Transaction{XID: 1, CommitLSN: 200}
	end := checkpoint.Position{LSN: 210, CommitLSN: 200}
	send := func(b *afterBench, firstSeq uint64, pass func(*replication.Change) error) {
		for i, id := range []string{"a", "dead", "c"} {
			b.at.Row = checkpoint.Place{LSN: 150, Rows: uint32(i + 1)}
			if err := pass(&replication.Change{
				Op: replication.OpCreate, Relation: b.rels["o"], Txn: txn, Seq: firstSeq + uint64(i),
				New: replication.Tuple{{Kind: replication.ValueText, Text: []byte(id)}},
			}); err != nil {
				t.Fatal(err)
			}
		}
		b.at.Routed, b.at.Sent = end, end.LSN
	}
	first := newAfterBench(t, checkpoint.Checkpoint{Position: checkpoint.Beginning(100)}, "o")
	send(first, 5, func(c *replication.Change) error { return first.Routed(c, string(c.New[0].Text) == "dead", first.at) })
	stored := checkpoint.Checkpoint{Position: end, After: first.deliver()}

	for _, firstSeq := range []uint64{0, 4, 5, 6, 100} {
		b := newAfterBench(t, stored, "o")
		send(b, firstSeq, func(c *replication.Change) error { return b.Resent(c, b.at) })
		if !b.round() || !slices.Equal(b.m.marked, []string{"a", "c"}) {
			t.Errorf("resent from seq %d: marked %v, want a and c", firstSeq, b.m.marked)
		}
	}

	b := newAfterBench(t, stored, "o")
	b.lanes[1].target.After, b.at.ByCount = Delete, true
	send(b, 5, func(c *replication.Change) error { return b.Resent(c, b.at) })
	if b.round() {
		t.Errorf("deleted %v, although only a count says that they were delivered", b.m.marked)
	}
}
