package capture

import (
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// omitted returns the indexes of the columns that records certainly lack, by the entries for the table's own name. The
// Router may omit more. It is safe for concurrent use.
func (h *HiddenColumns) omitted(rel *replication.Relation) (columns []int) {
	entries := glob.All(h.Columns.Options, rel.Schema+"."+rel.Name)
	for i, c := range rel.Columns {
		omits := func(o router.ColumnOptions) bool {
			o.Masks = nil // a mask needs the value
			return o.Hides(c.Name)
		}
		if slices.ContainsFunc(entries, omits) {
			columns = append(columns, i)
		}
	}
	return columns
}
