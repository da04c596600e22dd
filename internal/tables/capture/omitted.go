package capture

import "github.com/walrelay/walrelay/replication"

// omitted returns the indexes of the columns that a table's records certainly lack. It is safe for concurrent use.
func (o *Options) omitted(rel *replication.Relation) []int {
	var above []uint32
	if o.Lineage != nil {
		above = o.Lineage.Ancestors(rel.OID)
	}
	return o.Hidden.Columns.Omitted(rel, above)
}
