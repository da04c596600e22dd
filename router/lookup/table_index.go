package lookup

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// tableIndex finds positions in a list of tables. A file can have an entry for each table, so an entry must not be
// tried on all.
type tableIndex struct {
	names         []string // schema.table, by position
	byName        map[string][]int
	byOID         map[uint32]int
	all, children []int
}

// newTableIndex indexes tables. above is the result of lineage.ReadInheritance.
func newTableIndex(tables []replication.NumberedTable, above map[uint32][]uint32) tableIndex {
	x := tableIndex{byName: map[string][]int{}, byOID: map[uint32]int{}}
	for i, t := range tables {
		name := t.String()
		x.names, x.all = append(x.names, name), append(x.all, i)
		x.byName[name], x.byOID[t.OID] = append(x.byName[name], i), i
		if len(above[t.OID]) > 0 {
			x.children = append(x.children, i)
		}
	}
	return x
}

func (x tableIndex) has(oid uint32) bool {
	_, found := x.byOID[oid]
	return found
}

// candidates returns the ascending positions of the tables that an entry may bind: by their name, because it has bound
// them before, or through a parent.
func (x tableIndex) candidates(entry string, before []checkpoint.HiddenTable) []int {
	if !isName(entry) {
		return x.all
	}
	found := slices.Concat(x.byName[entry], x.children)
	for _, t := range before {
		if i, exists := x.byOID[t.OID]; exists {
			found = append(found, i)
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}
