package survey

import (
	"fmt"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/router/lineage"
)

// RenameProblem describes a table that a rename has stopped. A restart or another instance would not help, and the
// other tables continue, so the connector stays ready.
func RenameProblem(t lineage.Stopped) problem.Problem {
	p := problem.Problem{ID: "table-renamed", Code: problem.Setup, KeepsReady: true, Tables: []string{t.Table}}
	subject, send := "table", "add %s to source.tables and reload"
	if t.FormerOutbox {
		p.ID, subject, send = "outbox-renamed", "outbox table", "write table: %s in an outbox entry and restart"
	}
	p.Kind = string(p.ID)
	p.Text = fmt.Sprintf("%s %s was renamed to %s, which the file does not select, so its changes are not sent",
		subject, t.Was, t.Table)
	p.Remedy = fmt.Sprintf(send+"; or rename it back; or, to end its capture, add %s to source.tables",
		t.Table, quoting.Exclusion(t.Table))
	return p
}

func (s *Surveyor) renameProblems() (list []problem.Problem) {
	for _, t := range s.lineage.StoppedByRename() {
		list = append(list, RenameProblem(t))
	}
	return list
}

// missingOutbox describes an outbox entry whose table was captured, and has lost that name.
func (s *Surveyor) missingOutbox(name string) SetAside {
	a := SetAside{
		Table: name, Captured: true, Reason: "this outbox table was dropped",
		Remedy: "create it again, or remove its entry under outbox",
	}
	for _, t := range s.lineage.StoppedByRename() {
		if t.Was == name {
			a.Reason = "this outbox table was renamed to " + t.Table
			a.Remedy = "set table: " + t.Table + " in its outbox entry and restart, or rename it back"
		}
	}
	return a
}
