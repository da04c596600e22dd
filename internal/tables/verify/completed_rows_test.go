package verify

import (
	"context"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestAPassWaitsOnlyForTheRowsThatAreListedAlready(t *testing.T) {
	listing := func(first, second string) checkpoint.Checkpoint {
		return checkpoint.Checkpoint{Tables: map[uint32]checkpoint.TableProgress{
			0: {State: checkpoint.TableReading, Key: []string{"id"}, Again: [][]string{{first}, {second}}},
		}}
	}
	later := []checkpoint.Checkpoint{listing("2", "3"), listing("3", "1"), listing("4", "5")}
	c := &tablePass{run: &run{slot: &slotWatch{}}}
	c.o.Router.WholeRows, c.o.forConnector, c.o.Timeout = true, true, time.Hour
	c.Peek = func(context.Context) (cp checkpoint.Checkpoint, _ bool, _ error) {
		cp, later = later[0], later[1:]
		return cp, true, nil
	}
	if _, err := c.awaitListedRows(t.Context(), listing("1", "2")); err != nil || len(later) != 1 {
		t.Errorf("%d checkpoints are left, want 1; error %v", len(later), err)
	}
	c.o.Timeout = -time.Second
	if _, err := c.awaitListedRows(t.Context(), listing("1", "2")); !checkpoint.IsRefusal(err) {
		t.Errorf("rows that are not sent in time give %v", err)
	}
}

func TestACompletedRowDefersOnlyItsOwnKey(t *testing.T) {
	look := onlyLook()
	look.final = false
	b := newBed(t, 1<<20, look)
	b.c.compaction = compaction{active: true, promised: true, superseded: newKeySet(10)}
	for _, key := range []string{"completed", "incomplete"} {
		b.record("11-0", key, value("u", `{"v":2}`, 51))
		b.row(key, `{"v":2,"x":"big"}`)
	}
	b.s.completing, b.s.begin[0] = true, b.offset
	b.record("12-snapshot", "completed", value("r", `{"v":3,"x":"big"}`, 0))
	b.run()
	if b.s.restarted || b.c.report.Differing != 1 || !b.c.deferred.has(b.c.hash([]byte("completed"))) {
		t.Errorf("restarted %t, deferred %v: %+v", b.s.restarted, b.c.deferred.keys, b.c.report)
	}
}
