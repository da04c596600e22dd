package membership

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

func TestTablesThatComeAndGoDoNotGrowTheCheckpoint(t *testing.T) {
	b := newBench(t)
	log := checkpoint.NewLog(b.stored())
	var bindings *checkpoint.Bindings
	var position, state []byte
	delete(b.tables, "s.a") // it is unpublished, but exists
	for i := range uint32(500) {
		clear(b.tables)
		b.tables[fmt.Sprint("s.t", i)] = proofOf(100+i, 1)
		log.SetPartitions(fmt.Sprint("s.t", i), 1)
		b.Update(b.poll())
		b.ForgetGone(b.end, func([]uint32) (map[uint32]bool, error) { return map[uint32]bool{1: true}, nil })
		b.wantDue(b.end)
		bindings = b.History.Bind(bindings)
		cp := checkpoint.Checkpoint{
			Position: checkpoint.Beginning(b.end), Bindings: bindings, Source: checkpoint.Source{SystemID: "1", Database: "db"},
		}
		b.Checkpoint(&cp)
		records, err := log.Records(&cp)
		if err != nil {
			t.Fatal(err)
		}
		if position = records[len(records)-1].Value; len(records) > 1 {
			state = records[0].Value
		}
		log.Committed(0)
	}
	cp, _, delta, err := checkpoint.DecodePosition(position)
	if err == nil {
		err = checkpoint.DecodeState(state, &cp)
	}
	if err != nil {
		t.Fatal(err)
	}
	cp.Apply(delta)
	if n := len(cp.Members); n > keptGone+goneBatch+2 || cp.Members["s.a"].OID != 1 || cp.Members["s.t498"].Left == nil {
		t.Fatalf("%d members are left, with %+v and %+v", n, cp.Members["s.a"], cp.Members["s.t498"])
	}
	if len(cp.Partitions) != len(cp.Members)-1 {
		t.Errorf("%d members have %d topics", len(cp.Members), len(cp.Partitions))
	}
	b.start(cp)
	b.tables["s.t0"], b.tables["s.new"] = proofOf(1000, 1), proofOf(1001, 1)
	b.Update(b.poll())
	b.wantDue(b.end, string(stale.InDoubt)) // the topic of s.t0 still has the rows of the first table
}

func TestAReplacedOutboxIsRememberedWhileItExists(t *testing.T) {
	b := newBench(t)
	for oid := range uint32(keptGone + 1) {
		b.store("s.outbox", checkpoint.Member{OID: 100 + oid, Outbox: true})
	}
	bindings := b.History.Bind(nil)
	if len(bindings.EventTables) != keptGone {
		t.Fatalf("%d tables are remembered, want %d", len(bindings.EventTables), keptGone)
	}
	b.ForgetGone(0, func([]uint32) (map[uint32]bool, error) { return map[uint32]bool{101: true}, nil })
	if got := b.History.Bind(bindings).EventTables; !slices.Equal(got, []uint32{101}) {
		t.Errorf("after the others were dropped: %v, want 101", got)
	}
}
