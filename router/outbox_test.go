package router

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestAnOutboxRowThatMovesToAnotherPartition(t *testing.T) {
	rel := relationOf(t, "outbox", "id text", "event_type text", "payload text", "relayed text", "n int")
	rel.Columns[3].Identity = true // the primary key is (id, relayed)
	byNumber := relationOf(t, "numbered", "n int", "event_id text", "event_type text", "payload text", "day text")
	byNumber.OID, byNumber.Columns[4].Identity = 16385, true // (n, day)
	o := testOptions()
	o.Outbox = []outbox.Options{{Schema: "public", Table: "outbox"}, {Schema: "public", Table: "numbered"}}
	o.Outbox = append(o.Outbox, outbox.Options{Schema: "public", Table: "latest"})
	latest := relationOf(t, "latest", "aggregate_id text", "event_id text", "event_type text", "payload text") // a row per aggregate
	latest.OID = 16386
	r := mustRouter(t, o, newFixedTopics())
	r.Generated(byNumber.OID, []string{"n"})
	commit := checkpoint.LSN(0x3000000)
	change := func(op replication.Op, rel *replication.Relation, texts ...string) *replication.Change {
		c := &replication.Change{Op: op, Txn: &replication.Transaction{XID: 900, CommitLSN: commit}, Relation: rel}
		if op == replication.OpDelete {
			c.Old, c.OldIsKey = rowOf(texts...), true
			for i := range c.Old {
				if !rel.Columns[i].Identity {
					c.Old[i] = replication.Value{Kind: replication.ValueNull}
				}
			}
		} else {
			c.New = rowOf(texts...)
		}
		return c
	}
	for _, step := range []struct {
		what  string
		c     *replication.Change
		moved bool
	}{
		{"a new event", change('c', rel, "e1", "t", "p", "f", "1"), false},
		{"its row goes", change('d', rel, "e1", "", "", "f", ""), false},
		{"and comes in another partition", change('c', rel, "e1", "t", "p", "t", "1"), true},
		{"another event", change('c', rel, "e2", "t", "p", "f", "1"), false},
		{"an event of another table with the same id", change('c', byNumber, "1", "e1", "t", "p", "f"), false},
		{"a row without its event's id in the key goes", change('d', byNumber, "7", "", "", "", "mon"), false},
		{"it comes as it was, out of a default partition", change('c', byNumber, "7", "e7", "t", "p", "mon"), true},
		{"the next one has another number", change('c', byNumber, "8", "e8", "t", "p", "mon"), false},
		{"the last event of an aggregate goes", change('d', latest, "a", "", "", ""), false},
		{"and the next one comes under the same key", change('c', latest, "a", "e9", "t", "p"), false},
	} {
		if got := r.Moved(step.c); got != step.moved {
			t.Errorf("%s: moved is %t", step.what, got)
		}
	}
	commit++
	if r.Moved(change('c', rel, "e1", "t", "p", "t", "1")) {
		t.Error("a row of another transaction counts as moved")
	}
}
