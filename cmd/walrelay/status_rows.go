package main

import (
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// statusRows are the two columns of the status.
type statusRows []statusRow

type statusRow struct {
	label string
	problem.Message
}

func (r *statusRows) line(label, format string, args ...any) {
	r.add(label, problem.Message{Text: fmt.Sprintf(format, args...)})
}

func (r *statusRows) add(label string, m problem.Message) {
	*r = append(*r, statusRow{label, advise.Escape(m)})
}

// addProblems adds what needs attention, or the notes.
func (r *statusRows) addProblems(details []problem.Problem, areNotes bool) {
	shown, omitted := map[string]int{}, 0
	for _, p := range details {
		label, m := "problem", p.Explain()
		switch {
		case areNotes:
			label = "note"
		case p.Code == problem.SetAside:
			if label = "set aside"; !p.Warning && shown[label] < maxShownTables {
				r.line("problem", "changes are not captured: %s", problem.List(p.Tables))
			}
		case p.Code == problem.Differs, p.Code == problem.NotCompared:
			label = "audit"
		case p.Warning:
			label = "warning"
		default: // a driver's error has a line for each address
			m.Text = strings.NewReplacer("\n\t", " ", "\n", " ").Replace(m.Text)
		}
		if shown[label]++; shown[label] > maxShownTables && len(p.Tables) > 0 {
			omitted += len(p.Tables)
			continue
		}
		r.add(label, m)
		if len(p.Tables) > 1 {
			r.line("", "the same for %d more: %s", len(p.Tables)-1, problem.List(p.Tables[1:]))
		}
		if p.Accepted {
			r.line("", "id: %s; the file accepts it", p.ID)
		} else if !areNotes && p.MayBeAccepted() {
			r.line("", "id: %s; to live with this risk, list its id under accept in the file", p.ID)
		}
	}
	if omitted > 0 {
		r.line("", "and %d more findings; -o json lists them all", omitted)
	}
}

func (r statusRows) format(local advise.Local, width int) string {
	column := 0
	for _, row := range r {
		column = max(column, len(row.label))
	}
	var b strings.Builder
	for _, row := range r {
		b.WriteString(advise.Format(local.Message(row.Message), fmt.Sprintf("%-*s  ", column, row.label), width))
	}
	return b.String()
}
