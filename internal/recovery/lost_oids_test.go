package recovery

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestOnlyTheOIDsThatARestoreMayHaveLostAreForgotten(t *testing.T) {
	proof := func(oid uint32, since checkpoint.LSN) checkpoint.Member {
		return checkpoint.Member{OID: oid, Since: since, Entries: []checkpoint.Entry{{}}}
	}
	done := checkpoint.TableProgress{State: checkpoint.TableDone}
	cp := ForgetLostOIDs(checkpoint.Checkpoint{
		Members: map[string]checkpoint.Member{
			"old": proof(1, 10), "reread": proof(2, 30), "lost": proof(3, 30), "gone": proof(5, 30), "renamed": proof(6, 30),
			"before": {OID: 4, Left: &checkpoint.CatalogPoll{LSN: 25}}, "after": proof(4, 30),
		},
		Tables: map[uint32]checkpoint.TableProgress{1: done, 2: done, 3: done, 4: done, 5: done, 6: done},
	}, 20, map[string]uint32{"reread": 2, "other": 3, "lost": 7, "before": 4, "unknown": 6})
	for name, want := range map[string]uint32{
		"old": 1, "reread": 2, "lost": 0, "before": 4, "after": 4, "gone": 0, "renamed": 6,
	} {
		if got := cp.Members[name].OID; got != want {
			t.Errorf("%s has the OID %d, want %d", name, got, want)
		}
	}
	if _, read := cp.Tables[3]; read || len(cp.Tables) != 3 || cp.Members["lost"].Left == nil {
		t.Errorf("the lost table still counts as read or captured: %+v", cp)
	}
	if cp.Members["renamed"].Left == nil {
		t.Error("a table that may have been renamed is not repaired")
	}
}
