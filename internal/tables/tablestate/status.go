package tablestate

import (
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// Warnings holds the stale marks that the status shows. The zero value is ready to use. It is safe for concurrent use.
type Warnings struct {
	snapshot.Warnings
	problems sync.Map // by their text, which mentions the table
}

func (w *Warnings) add(oid uint32, p problem.Problem) {
	w.problems.Store(p.Text, p) // first, so that Problems finds one for every text
	w.Addf(oid, "%s", p.Text)
}

func (w *Warnings) remove(text string, oids ...uint32) {
	for _, oid := range oids {
		w.Remove(oid, text)
	}
	w.problems.Delete(text)
}

// Problems returns the warnings with their tables, in the order of List.
func (w *Warnings) Problems() (list []problem.Problem) {
	for _, text := range w.List() {
		p := problem.Problem{Code: problem.Stale, Warning: true, Text: text}
		if stored, found := w.problems.Load(text); found { // or it was removed concurrently
			p = stored.(problem.Problem)
		}
		list = append(list, p)
	}
	return list
}

// ProblemOf returns the warning for a mark of a table.
func ProblemOf(table string, member checkpoint.Member, mark checkpoint.StaleMark) problem.Problem {
	kind, p := stale.Parse(mark).Kind, problem.Stale.About(table, stale.Line(table, mark))
	p.ID, p.Message = kind.ID(), stale.Message(table, mark)
	switch kind {
	case stale.Partition, stale.Child, stale.Missed, stale.Unswept, stale.Expired, stale.Cancelled, stale.Dropped,
		stale.UnsentTruncate, stale.OtherKeys, stale.Unfilled, stale.Incomplete:
		p.RowsDiffer = !member.Outbox
	case stale.ReadWaits, stale.DeletesWait:
		p.Message.Runbook = "walrelayrereadwaiting"
	}
	if member.Outbox {
		p.Message.Impact = "consumers may lack events"
	}
	return p
}
