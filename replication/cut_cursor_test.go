package replication

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

var txn = &Transaction{CommitLSN: 1 << 20, EndLSN: 1<<20 + 8}

// written is a change in the WAL. Table 0 is always published, like messages.
type written struct {
	id, table int
	op        Op
	lsn       checkpoint.LSN
}

func writeWAL(r *rand.Rand) (wal []written) {
	add := func(table int, op Op, lsn checkpoint.LSN) {
		wal = append(wal, written{len(wal), table, op, lsn})
	}
	for lsn := checkpoint.LSN(8); lsn < 200; lsn += 8 {
		if r.IntN(3) == 0 {
			add(0, OpMessage, lsn) // it ends where the next record begins
		}
		if table := r.IntN(3); r.IntN(5) > 0 {
			for range 1 + 3*r.IntN(2) { // an INSERT, or a page of a COPY
				add(table, OpCreate, lsn)
			}
			continue
		}
		for _, table := range r.Perm(3) {
			add(table, OpTruncate, lsn)
		}
	}
	return wal
}

// send returns what a new walsender may send: other tables, and messages on the other side of their next record.
func send(r *rand.Rand, wal []written) []written {
	published := [3]bool{true, r.IntN(2) == 0, r.IntN(2) == 0}
	sent := slices.DeleteFunc(slices.Clone(wal), func(w written) bool { return !published[w.table] })
	for i := len(sent) - 1; i >= 0; i-- {
		if sent[i].op == OpMessage && r.IntN(2) == 0 {
			for j := i; j+1 < len(sent) && sent[j+1].lsn == sent[j].lsn; j++ {
				sent[j], sent[j+1] = sent[j+1], sent[j]
			}
		}
	}
	return sent
}

func TestEveryRestartContinuesAtTheSameChange(t *testing.T) {
	restarts := 0
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		wal, at := writeWAL(r), checkpoint.Position{}
		delivered, nextSeq := map[int]int{}, uint64(0)
	sessions:
		for {
			k := NewCutCursor(txn, at)
			for _, w := range send(r, wal) {
				c := &Change{Op: w.op, LSN: w.lsn, Txn: txn}
				before := k.Locate(c)
				if before != (c.Seq < at.Skip(txn.CommitLSN)) || !before && c.Seq != nextSeq {
					t.Fatalf("seed %d: %+v has seq %d, after %+v and seq %d", seed, w, c.Seq, at.Cut, nextSeq)
				}
				if before {
					continue
				}
				delivered[w.id]++
				nextSeq++
				if k.MayCut() && r.IntN(4) == 0 {
					at = k.Cut(at)
					restarts++
					continue sessions
				}
			}
			if err := k.Commit(txn); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			break
		}
		for _, w := range wal {
			if n := delivered[w.id]; n > 1 || n == 0 && w.table == 0 {
				t.Fatalf("seed %d: %+v was delivered %d times", seed, w, n)
			}
		}
	}
	if restarts < 10000 {
		t.Errorf("only %d restarts", restarts)
	}
}

func TestACutWithOnlyACountResumesOrIsRefused(t *testing.T) {
	for changes, want := range map[int][]bool{1: {true}, 2: {true, true}, 3: {true, true, false}} {
		k := NewCutCursor(txn, checkpoint.Position{Cut: checkpoint.Cut{CommitLSN: txn.CommitLSN, Changes: 2}})
		var got []bool
		for range changes {
			got = append(got, k.Locate(&Change{Op: OpCreate, LSN: 8, Txn: txn}))
		}
		if err := k.Commit(txn); !slices.Equal(got, want) || checkpoint.IsRefusal(err) != (changes < 2) {
			t.Errorf("%d changes: delivered %v, want %v; error %v", changes, got, want, err)
		}
		if want := (checkpoint.Place{LSN: 8, Rows: 3}); changes == 3 && k.Cut(checkpoint.Position{}).CutAt != want {
			t.Errorf("the next cut is at %+v, want %+v", k.Cut(checkpoint.Position{}).CutAt, want)
		}
	}
}
