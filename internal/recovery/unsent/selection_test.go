package unsent

import (
	"testing"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// The event 7 is delivered. The row 5 has drawn its id earlier, but was committed in the gap, as 8 was.
func TestALateCommitBelowADeliveredIDIsSelected(t *testing.T) {
	s := &Search{open: newSpill(), Tally: Tally{Send: 2, lowest: 5, highest: 7}}
	s.rows = &undelivered.Rows{Relation: &replication.Relation{}}
	s.Table.Order = outbox.Order{Columns: []string{"id"}, Primary: []string{"id"}, Lead: "id"}
	t.Cleanup(func() {
		if err := s.open.Close(); err != nil {
			t.Error(err)
		}
	})
	for _, id := range []string{"5", "8"} {
		e := entry{lead: number([]byte(id)), keys: fold.AppendBytes(nil, []byte(id))}
		if err := e.put(s.open, &s.buffer); err != nil {
			t.Fatal(err)
		}
	}
	got, err := s.Select()
	const want = `("id" >= 5 AND ("id" > 7 OR (pg_catalog.concat("id")) IN (VALUES (E'5'))))`
	if err != nil || got.Rows == nil || got.Rows.SQL() != want {
		t.Errorf("got %+v with the error %v, want %s", got.Rows, err, want)
	}
}

func TestTooManyRandomKeysGetAConditionIfTheirXminsAreYoung(t *testing.T) {
	s := &Search{open: newSpill(), Tally: Tally{Send: 2, unordered: true}}
	s.Table.Order = outbox.Order{Columns: []string{"id"}, Primary: []string{"id"}}
	t.Cleanup(func() {
		if err := s.open.Close(); err != nil {
			t.Error(err)
		}
	})
	for _, xmin := range []int64{900, 700} {
		e := entry{xmin: xmin, keys: fold.AppendBytes(nil, make([]byte, maxListed/2))}
		if err := e.put(s.open, &s.buffer); err != nil {
			t.Fatal(err)
		}
	}
	for youth, want := range map[absent.Youth]string{absent.Likely: outbox.SinceSQL("xmin", 700), absent.NoEvidence: ""} {
		s.history.youth = youth
		if got, err := s.Select(); err != nil || got.Obstacle == "" || got.Where != want {
			t.Errorf("got %+v with the error %v, want an obstacle and the condition %q", got, err, want)
		}
	}
}
