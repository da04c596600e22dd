package outbox

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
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
	b.lanes[1].target.After, b.at.ByCount = connector.AfterDelete, true
	send(b, 5, func(c *replication.Change) error { return b.Resent(c, b.at) })
	if b.round() {
		t.Errorf("deleted %v, although only a count says that they were delivered", b.m.marked)
	}
}

// Rows without an event must not fill the checkpoint behind a locked row, because that would stop all tables.
func TestAWaitingRowHoldsBackNoRowsWithoutAnEvent(t *testing.T) {
	const rows = 5 * maxStored
	txn := &replication.Transaction{XID: 1, CommitLSN: 200}
	row := func(b *afterBench, i int, shift uint64) *replication.Change {
		b.at.Row = checkpoint.Place{LSN: 150, Rows: uint32(i + 1)}
		return &replication.Change{
			Op: replication.OpCreate, Relation: b.rels["o"], Txn: txn, Seq: uint64(i) + shift,
			New: replication.Tuple{{Kind: replication.ValueText, Text: []byte(strconv.Itoa(i))}},
		}
	}
	first := newAfterBench(t, checkpoint.Checkpoint{Position: checkpoint.Beginning(100)}, "o")
	first.m.trouble["0"], first.m.trouble["2500"] = replication.CodeLockNotAvailable, replication.CodeLockNotAvailable
	for i := range rows { // every tenth is an event
		if !first.CanStream(first.at) {
			t.Fatalf("the stream waits at row %d", i)
		}
		if err := first.Routed(row(first, i, 5), i%10 != 0, first.at); err != nil {
			t.Fatal(err)
		}
		if first.BatchFull() {
			first.at.Routed.Cut, first.at.Routed.CutAt = checkpoint.Cut{CommitLSN: 200, Changes: uint64(i + 6)}, first.at.Row
			first.deliver()
			first.pass(time.Minute)
			first.settleAll(t)
		}
	}
	first.at.Routed = checkpoint.Position{LSN: 210, CommitLSN: 200}
	stored := checkpoint.Checkpoint{Position: first.at.Routed, After: first.deliver()}
	if n := len(stored.After.Dead); n > maxStored/2 {
		t.Errorf("the checkpoint lists %d rows, for two that are locked", n)
	}
	for _, shift := range []uint64{0, 5, 100} {
		b := newAfterBench(t, stored, "o")
		for i := range rows {
			if err := b.Resent(row(b, i, shift), b.at); err != nil {
				t.Fatal(err)
			}
		}
		b.settleAll(t)
		for i := range rows {
			id := strconv.Itoa(i)
			if marked := slices.Contains(b.m.marked, id) || slices.Contains(first.m.marked, id); marked != (i%10 == 0) {
				t.Fatalf("with seq shifted by %d, row %d is marked: %t", shift, i, marked)
			}
		}
	}
}
