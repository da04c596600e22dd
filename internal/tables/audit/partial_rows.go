package audit

import (
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// ValueLost records that a row has become a dead letter, or lacks a value. A running comparison may not see that.
func (a *Auditor) ValueLost(table string) {
	if t := a.active[table]; t != nil {
		t.lostValue = true
	}
}

// judgePartialRows ends the warnings about single rows if a comparison proves them whole.
func (a *Auditor) judgePartialRows(t *table) {
	switch r := &t.result; {
	case r.TooLarge, len(r.Differences) > 0, r.Gap != fold.Complete:
	case t.lostValue:
		r.Gap = fold.PartialRows
	case t.task.To-t.task.From == tablestate.AuditSlots:
		a.host.RowsWhole(t.def.String())
	}
}
