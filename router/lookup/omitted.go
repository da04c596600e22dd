package lookup

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Omitted returns the indexes of the columns that a table's records certainly lack, so that a read need not fetch them.
// The Router may omit more. above are the tables that it is or was a partition of. It is safe for concurrent use.
func (c Columns) Omitted(rel *replication.Relation, above []uint32) (columns []int) {
	entries := c.covering(rel.Schema + "." + rel.Name)
	for _, oid := range slices.Concat(above, []uint32{rel.OID}) {
		for _, key := range c.optionKeys[oid] {
			entries = append(entries, c.Options[key])
		}
	}
	for i, column := range rel.Columns {
		omits := func(o router.ColumnOptions) bool {
			o.Masks = nil // a mask needs the value
			return o.Hides(column.Name)
		}
		if slices.ContainsFunc(entries, omits) {
			columns = append(columns, i)
		}
	}
	return columns
}
