package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
)

// maxGroups limits the problems that Brief shows, and the warnings too.
const maxGroups = 12

// groups combines the findings of the same kind, in the order of their first members.
func (r Report) groups() []Report {
	return problem.Groups(r, func(f Finding) string {
		if f.subject == "" || f.Status == OK {
			return ""
		}
		kind := cmp.Or(f.kind, strings.ReplaceAll(f.Message, f.subject, ""))
		return fmt.Sprintln(f.ID, f.Status, f.Area, kind, f.Fix == "", f.table.caution)
	})
}

func (r Report) subjects() (names []string) {
	for _, f := range r {
		names = append(names, quoting.Terminal(f.subject))
	}
	return names
}

// Brief formats the report like String, but its length does not depend on the number of tables.
// On a terminal, whose width is not 0, it only counts what is ok. The effects of a migration stay: they are the answer.
func (r Report) Brief(width int) string {
	var b strings.Builder
	rest := slices.DeleteFunc(slices.Clone(r), func(f Finding) bool { return f.Status == OK && f.Area != areaMigration })
	if passed := len(r) - len(rest); width > 0 && passed > 0 {
		fmt.Fprintf(&b, "%-8s %s passed; -v lists them\n", OK, quantity(passed, "check"))
		r = rest
	}
	shown, omitted := map[string]int{}, 0
	groups := r.groups()
	// What needs a restart stays first. The rest is ordered so that the problems are next to the summary.
	rank := func(g Report) int {
		if g[0].Restart {
			return -1
		}
		return slices.Index([]string{OK, Warning, Problem}, g[0].Status)
	}
	slices.SortStableFunc(groups, func(a, b Report) int { return cmp.Compare(rank(a), rank(b)) })
	for _, group := range groups {
		status := group[0].Status
		if shown[status]++; status != OK && shown[status] > maxGroups {
			omitted += len(group)
			continue
		}
		b.WriteString(group[:1].Format(width))
		if others := group[1:].subjects(); len(others) > 0 {
			b.WriteString(wording.WrapProse(indent, fmt.Sprintf("the same for %d more: %s", len(others), list(others)), width))
		}
	}
	if omitted > 0 {
		fmt.Fprintf(&b, "and %d more findings; -v lists them all\n", omitted)
	}
	return b.String()
}
