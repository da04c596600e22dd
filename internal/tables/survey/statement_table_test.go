package survey

import (
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestAStatementKnowsWhereItNamesItsTable(t *testing.T) {
	s := New(Options{Publications: replication.PlanOptions{Publication: "public.orders"}})
	named := 0
	for _, fix := range s.publishForeign(&Result{}, replication.Table{Schema: "public", Name: "orders"}) {
		if fix.Table == "" {
			continue
		}
		named++
		before, table := fix.SQL[:fix.TableAt], fix.SQL[fix.TableAt:fix.TableAt+len(fix.Table)]
		wanted := before == "GRANT SELECT ON " || before == `ALTER PUBLICATION "public.orders" ADD TABLE ONLY `
		if table != fix.Table || !wanted {
			t.Errorf("%+v", fix)
		}
	}
	if named != 2 {
		t.Errorf("%d statements name the table, want 2", named)
	}
}
