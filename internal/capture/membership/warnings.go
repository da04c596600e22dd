package membership

import (
	"sync"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Warnings holds the stale marks that the status shows. The zero value is ready to use. It is safe for concurrent use.
type Warnings struct {
	plan.Warnings
	tables sync.Map // names by the text of a warning, which mentions its table
}

func (w *Warnings) add(oid uint32, table, text string) {
	w.tables.Store(text, table) // first, so that Problems finds a name for every text
	w.Addf(oid, "%s", text)
}

func (w *Warnings) remove(text string, oids ...uint32) {
	for _, oid := range oids {
		w.Remove(oid, text)
	}
	w.tables.Delete(text)
}

// Problems returns the warnings with their tables, in the order of List.
func (w *Warnings) Problems() (list []problem.Problem) {
	for _, text := range w.List() {
		stored, _ := w.tables.Load(text)
		table, _ := stored.(string)
		list = append(list, problem.Problem{Code: problem.Stale, Warning: true, Tables: []string{table}, Text: text})
	}
	return list
}
