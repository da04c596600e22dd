package router

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestRememberedValuesAreExactAndBounded(t *testing.T) {
	const memory = 8000
	o, outcomes := testOptions(), map[string]int{}
	o.Toast = ToastOptions{
		Lookup: true, Memory: memory, OnValue: func(_, outcome string) { outcomes[outcome]++ },
		Read: func(*replication.Change, []int, bool) (replication.Tuple, error) { return nil, nil },
	}
	r, rel := mustRouter(t, o, newFixedTopics()), relationOf(t, "t", "id int", "doc text")
	random, table := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	for step := range 5000 {
		id, to := fmt.Sprint(random.IntN(8)), fmt.Sprint(random.IntN(8))
		doc := strings.Repeat(fmt.Sprint(step), 1+random.IntN(1000))
		c := insertOf(rel, id, doc)
		switch n := random.IntN(40); {
		case table[id] == "":
		case n == 0: // a rewrite
			table[id] = doc
			r.Invalidate(rel.OID)
			continue
		case n < 5: // a delete that is not published
			delete(table, id)
			continue
		case n < 15:
			c.Op = replication.OpUpdate
		default:
			if doc = table[id]; table[to] == "" {
				delete(table, id)
				c.Old, c.OldIsKey, id = rowOf(id, null), true, to
			}
			c.Op, c.New = replication.OpUpdate, append(rowOf(id), replication.Value{Kind: replication.ValueUnchanged})
		}
		table[id] = doc
		if err := r.FillToast(c); err != nil || r.toast.cache.bytes > memory {
			t.Fatal(err, r.toast.cache.bytes)
		}
		if v := c.New[1]; unchanged(v) != (len(r.toast.missing) == 1) || !unchanged(v) && string(v.Text) != doc {
			t.Fatalf("step %d: %.10q, want %.10q; missing %v", step, v.Text, doc, r.toast.missing)
		}
	}
	if outcomes["memory"] < 500 || outcomes["missing"] < 500 {
		t.Errorf("outcomes %v", outcomes)
	}
}

func TestNeitherALookupNorAnOldRowMakesADeadLetter(t *testing.T) {
	for name, doc := range map[string]string{"oversize": strings.Repeat("x", 2<<20), "invalid": "\xff"} {
		t.Run(name, func(t *testing.T) {
			o := testOptions()
			o.Toast = ToastOptions{Lookup: true, Read: func(*replication.Change, []int, bool) (replication.Tuple, error) {
				return rowOf("1", doc), nil
			}}
			r, rel := mustRouter(t, o, newFixedTopics()), relationOf(t, "t", "id int", "doc text")
			expect := func(c *replication.Change, want string, lost bool) {
				t.Helper()
				b := NewBatch(Limits{})
				if err := errors.Join(r.FillToast(c), r.Route(c, b)); err != nil {
					t.Fatal(err)
				}
				var got []string
				for i, end := b.records[0].Headers(); i < end; i++ {
					name, _ := b.Header(i)
					got = append(got, name)
				}
				if strings.Join(got, " ") != want || r.lostValue != lost {
					t.Errorf("%c: headers %v, want %s; lost a value: %t", c.Op, got, want, r.lostValue)
				}
			}
			c := insertOf(rel, "1", doc)
			expect(c, "reason source-topic position", false)
			c.Op, c.New[1] = replication.OpUpdate, replication.Value{Kind: replication.ValueUnchanged}
			expect(c, "position toast-missing trimmed", true)
			c.Op, c.Old, c.New = replication.OpDelete, rowOf("1", doc), nil
			expect(c, "position trimmed", false)
		})
	}
}

// A first snapshot leaves out a completed row, and its r may fit where the update's record did not.
func TestARecordThatLosesItsLookedUpValueCompletesNoRow(t *testing.T) {
	for _, trim := range []bool{false, true} {
		for size, want := range map[int]bool{10: true, 2 << 20: false} {
			o := testOptions()
			o.Toast = ToastOptions{Lookup: true, Read: func(*replication.Change, []int, bool) (replication.Tuple, error) {
				return rowOf("1", strings.Repeat("x", size)), nil
			}}
			o.WholeRows, o.Trim = true, trim
			r, b := mustRouter(t, o, newFixedTopics()), NewBatch(Limits{})
			c := insertOf(relationOf(t, "t", "id int", "doc text"), "1", "")
			c.Op, c.New[1] = replication.OpUpdate, replication.Value{Kind: replication.ValueUnchanged}
			if err := errors.Join(r.FillToast(c), r.Route(c, b)); err != nil || b.LastIsDeadLetter() {
				t.Fatalf("trim %t, %d bytes: a dead letter, or the error %v", trim, size, err)
			}
			if got := r.CompletedRow(); got != want {
				t.Errorf("trim %t, %d bytes: completed %t, want %t", trim, size, got, want)
			}
		}
	}
}
