package snapshot

import (
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestAnInsertWithAKeyDoesNotOvertakeAHeldDelete(t *testing.T) {
	for name, table := range map[string]*table{
		"own key":     {m: &Merger{xid: 9}, opened: true, def: Table{Key: []string{"id"}}},
		"implied key": {m: &Merger{xid: 9, o: Options{ImpliedKeys: true}}, opened: true},
		"new key":     {m: &Merger{xid: 9}, opened: true},
	} {
		rel := &replication.Relation{Columns: []replication.Column{{Name: "id", Identity: name == "new key"}}}
		for _, op := range []replication.Op{replication.OpDelete, replication.OpCreate} {
			if got := table.wholeChange(&replication.Change{Op: op, Relation: rel}); got != Hold {
				t.Errorf("%s: %c has the verdict %v", name, op, got)
			}
		}
	}
}
