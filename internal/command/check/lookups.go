package check

import (
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// costlyRow is about ten times the size of a record without its large values.
const costlyRow = 4000

// checkLookups names the tables in which source.toast: lookup multiplies the bytes, or can come too late.
func (d *database) checkLookups() {
	o := d.o.Survey.Router
	if !o.Toast.Lookup || slices.Contains(o.Skip, replication.OpUpdate) {
		return
	}
	var all, costly []string
	for _, t := range d.preview.Tables {
		if !d.preview.OmitsLargeValues[t.OID] || !t.Updatable || d.o.isOutbox(t.String()) {
			continue
		}
		all = append(all, t.String())
		if size := d.rowSizes[t.OID]; size >= costlyRow {
			costly = append(costly, fmt.Sprintf("%s (up to %d kB)", t, size/1000))
		}
	}
	if len(costly) > 0 {
		f := d.add("lookups-costly", Warning,
			"lookups multiply the bytes, because even a small update sends the row's large values: %s",
			list(costly))
		f.Remedy = "if such rows change often, exclude the large columns under source.columns"
		if !survey.FeedsWarehouse(o) { // it would store the placeholders
			f.Remedy += "; or, for topics that are not compacted, write source.toast: omit and topics.compact-after: 0s"
		}
	}
	if len(all) > 0 && o.WholeRows && slices.Contains(o.Skip, replication.OpDelete) {
		d.add("lookups-miss-deleted-rows", Warning,
			"source.skip keeps deleted rows, but a row that is updated and soon deleted can lose its large "+
				"values to compaction: %s", list(all)).Remedy = "give the tables REPLICA IDENTITY FULL"
	}
}
