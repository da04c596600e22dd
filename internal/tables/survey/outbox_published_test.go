package survey

import (
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestAPlanRemovesOnlyTheListingsThatItsSurveyHasSeen(t *testing.T) {
	const all, inserts = "shop", "shop" + replication.InsertSuffix
	for _, seen := range [][]string{{all}, {inserts}, {all, inserts}} {
		table := replication.Table{OID: 1, Schema: "public", Name: "orders", Publications: seen}
		v := &Result{all: []replication.Table{table}, listed: map[uint32]bool{1: true}, hasColumnList: map[listing]bool{}}
		for _, publication := range seen {
			v.hasColumnList[listing{1, publication}] = false
		}
		s := New(Options{Publications: replication.PlanOptions{Publication: all}})
		listed, _ := s.removable(v, replication.Plan{Publication: all, InsertPublication: inserts, All: v.all})
		if want := seen[len(seen)-1] == inserts; listed[1] != want {
			t.Errorf("a table that was seen in %v is removable: %t, want %t", seen, listed[1], want)
		}
	}
}
