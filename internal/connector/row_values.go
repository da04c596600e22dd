package connector

import (
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// aboutRows are the codes whose texts may quote a row. In the others, quotes belong to names, SQL and YAML.
var aboutRows = []problem.Code{
	problem.EventWaits, problem.Undelivered, problem.Incident, problem.NotCompared, problem.Other,
}

// withoutValues returns a copy of list whose texts have no value of a row.
func withoutValues(list []problem.Problem) []problem.Problem {
	list = slices.Clone(list)
	for i := range list {
		p, hide := &list[i], problem.HideKnownValues
		if slices.Contains(aboutRows, p.Code) {
			hide = problem.HideValues
		}
		p.Text, p.Message.Text = hide(p.Text), hide(p.Message.Text)
	}
	return list
}
