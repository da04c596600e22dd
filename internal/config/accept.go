package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// retiredIDs were tickets in earlier releases. A file may still accept them.
var retiredIDs = []string{"outbox-renamed", "commits-may-wait"}

// accept validates the list of accepted risks. The id of a note is allowed, so that a file stays valid if a later
// release makes a note of a ticket.
func (v *validator) accept(entries []string) {
	var known, happened []string
	for _, id := range slices.Concat(problem.Ticket.IDs(), problem.Note.IDs()) {
		known = append(known, string(id))
	}
	for _, id := range problem.Happened.IDs() {
		happened = append(happened, string(id))
	}
	happened = append(happened, string(problem.Stale), string(problem.Gap), string(problem.Incident)) // their codes
	for i, entry := range entries {
		path := fmt.Sprintf("accept[%d]", i)
		id, table, hasTable := problem.SplitAccepted(entry)
		schema, name, _ := strings.Cut(table, ".")
		isTable := schema != "" && name != "" && table == strings.TrimSpace(table)
		switch {
		case slices.Contains(retiredIDs, id):
		case strings.ContainsAny(entry, "*?"):
			v.report(path, entry, "has a wildcard", "name each id, and each table; an id alone covers all tables")
		case slices.Contains(happened, id):
			v.report(path, entry, "has already happened, so it cannot be accepted",
				"remove the entry, and repair the topic or run walrelay dismiss")
		case !slices.Contains(known, id):
			remedy := "write the id that walrelay status shows below the warning"
			if near, found := closest(id, known); found {
				remedy = "did you mean " + near + "?"
			}
			v.report(path, entry, "is not the id of a ticket", remedy)
		case hasTable && !isTable:
			v.report(path, entry, "has no schema.table directly after its colon",
				fmt.Sprintf(`write for example "%s:public.orders", or only the id`, id))
		}
	}
}
