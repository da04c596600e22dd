package repair

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

func testRelation(name string) *replication.Relation {
	return &replication.Relation{
		OID: 1, Schema: "s", Name: name, Identity: replication.IdentityDefault,
		Columns: []replication.Column{{Name: "id", Identity: true}, {Name: "v"}},
	}
}

// rowOf returns a row. The value "null" is NULL, and "omitted" is a large one that an update has left unchanged.
func rowOf(id, v string) replication.Tuple {
	value := replication.Value{Kind: replication.ValueText, Text: []byte(v)}
	switch v {
	case "null":
		value = replication.Value{Kind: replication.ValueNull}
	case "omitted":
		value = replication.Value{Kind: replication.ValueUnchanged}
	}
	return replication.Tuple{{Kind: replication.ValueText, Text: []byte(id)}, value}
}

func TestAReadSkipsExactlyTheRowsThatAreLastRecords(t *testing.T) {
	values, skipped := []string{"", "x", "null", "omitted"}, 0
	for seed := range uint64(500) {
		r, l, rel := rand.New(rand.NewPCG(seed, 0)), newLedger(lookup.KeyNames), testRelation("a")
		topic := map[string]string{}
		for range 12 {
			id, old, v := strconv.Itoa(r.IntN(4)), strconv.Itoa(r.IntN(4)), values[r.IntN(4)]
			c := &replication.Change{Op: replication.OpUpdate, Relation: rel, Txn: &replication.Transaction{}, New: rowOf(id, v)}
			switch r.IntN(8) {
			case 0:
				c.Op, c.New = replication.OpTruncate, nil
				clear(topic)
			case 1:
				c.Op, c.Old, c.New = replication.OpDelete, rowOf(old, "null"), nil
				delete(topic, old)
			case 2: // the key changes
				c.Old = rowOf(old, "null")
				delete(topic, old)
			}
			l.passing(c)
			if deadLetter := r.IntN(6) == 0; c.New != nil && deadLetter {
				topic[id] = "unknown"
			} else if c.New != nil {
				l.sent(c, true, false)
				topic[id] = v
			}
		}
		for i := range 4 {
			id, v, name := strconv.Itoa(i), values[r.IntN(3)], []string{"a", "a", "renamed"}[r.IntN(3)]
			last, has := topic[id]
			got := l.repeats(&replication.Change{Op: replication.OpRead, Relation: testRelation(name), New: rowOf(id, v)})
			if want := has && last == v && name == "a"; got != want {
				t.Fatalf("seed %d: row %s=%q of %s is skipped: %t; the topic has %q", seed, id, v, name, got, topic)
			} else if got {
				skipped++
			}
		}
		if l.hasUnreadRows() {
			t.Fatalf("seed %d: a row is left, although each key was read", seed)
		}
	}
	if skipped < 50 {
		t.Errorf("only %d rows were skipped", skipped)
	}
}
