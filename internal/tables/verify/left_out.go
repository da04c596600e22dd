package verify

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

// firstRowsOf returns the table's condition in snapshot.rows, or "" if every row must be in the topic.
func (c *tablePass) firstRowsOf(cp checkpoint.Checkpoint) string {
	if p := cp.Tables[c.table.OID]; p.Whole || p.Request != nil && p.Request.Where == "" && !p.Cancelled {
		return "" // the last read had all rows
	}
	return (&snapshot.Selection{PlanOptions: c.o.Snapshot, Lineage: c.lineage}).FirstRows(c.table)
}

// excuseLeftOut reports whether a key has no record because the first snapshot left it out, and counts it if so.
func (w *worker) excuseLeftOut(changes []change, rows []row) bool {
	if len(changes) > 0 || len(rows) != 1 || !rows[0].leftOut {
		return false
	}
	w.report.leftOut++
	return true
}
