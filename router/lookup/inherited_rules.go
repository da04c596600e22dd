package lookup

import "github.com/walrelay/walrelay/router"

// WithInherited is Of, together with the rules of the tables above, which the table is or was a partition of.
func (c Columns) WithInherited(oid uint32, table string, above []uint32) router.ColumnOptions {
	o := c.Of(oid, table, nil)
	for _, at := range append([]uint32{oid}, above...) {
		for _, key := range c.optionKeys[at] {
			o = o.Merge(c.Options[key])
		}
	}
	return o
}
