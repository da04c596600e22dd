package snapshot

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestManyTablesWithLongKeysShareTheLimits(t *testing.T) {
	const maxPassed = 20_000
	long := strings.Repeat("k", 8000)
	for name, c := range map[string]struct {
		op           replication.Op
		tables, rows uint32
		limit        int
	}{
		"rows enter one table":   {replication.OpCreate, 1, 1000, maxListBytes},
		"rows enter many tables": {replication.OpCreate, 25, 400, 2 * maxListsBytes},
		"incomplete updates":     {replication.OpUpdate, 25, 200, maxListsBytes},
	} {
		d := newDocs(t, Options{MaxPassed: maxPassed, SlotSnapshot: MVCC{Xmin: 5, Xmax: 5}})
		for i := range c.tables {
			d.Add(Table{OID: i + 1, Key: []string{"id"}}, checkpoint.TableProgress{
				State: checkpoint.TableReading, Key: []string{"id"}, Ranges: []checkpoint.Range{{}}, Streamed: true})
		}
		for i := range c.tables * c.rows {
			d.rel = docsRelation(1+i/c.rows, "id", "state", "body")
			d.stream(c.op, "", long+d.xid.String()+" a ~")
		}
		keys, tracked := 0, 0
		for oid, table := range d.tables {
			stored := len(table.stored().Again)
			keys, tracked = keys+stored, tracked+table.tracked
			if c.op == replication.OpCreate && stored < int(c.rows) && !table.rereadsAll() {
				t.Errorf("%s: table %d has lost keys", name, oid)
			}
			d.Remove(oid)
		}
		if keys*len(long) > c.limit || tracked > 2*maxPassed || d.listedBytes != 0 {
			t.Errorf("%s: %d keys and %d changes are kept, and %d bytes without tables", name, keys, tracked, d.listedBytes)
		}
	}
}
