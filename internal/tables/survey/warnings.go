package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// setupWarnings returns a warning for each text. They name no table, so they are never combined.
func setupWarnings(id problem.ID, texts []string) []problem.Problem { return id.Warnings(texts...) }

// warnAbout returns a warning about the setup of a table or topic. Those with the same format are combined.
func warnAbout(id problem.ID, subject, format string, args ...any) problem.Problem {
	w := id.About(subject, fmt.Sprintf(format, args...))
	w.Kind = format
	return w
}

// noteAbout is warnAbout for a warning that describes a choice, and so raises no ticket.
func noteAbout(id problem.ID, subject, format string, args ...any) problem.Problem {
	w := warnAbout(id, subject, format, args...)
	w.Harmless = true
	return w
}

// entryWarnings takes the results of unmatched. An entry may wait for later tables, or outlive a dropped one. That is
// harmless, unless it looks mistyped, or selects a table by its name.
func entryWarnings(entries []miss) (warnings []problem.Problem) {
	for _, e := range entries {
		w := problem.Problem{ID: "entry-matches-nothing", Code: problem.Setup, Warning: true, Text: e.text()}
		if strings.ContainsAny(e.Pattern, ",;!“”„‘’") { // "!a.b, !c.d" excludes neither table
			w.Remedy = `write each pattern in its own plain quotes, as in ["!a.b", "!c.d"]`
		}
		w.Harmless = !e.requiresTable() && e.near == "" && w.Remedy == ""
		warnings = append(warnings, w)
	}
	return warnings
}

// coverageWarnings tells the options that a publication's owner has chosen from the dangers.
func coverageWarnings(c replication.Coverage) (warnings []problem.Problem) {
	chosen := replication.Coverage{Publication: c.Publication, ByLeaf: c.ByLeaf}.Warnings()
	managed := replication.Coverage{Publication: c.Publication, Manager: c.Manager}.Warnings()
	for _, text := range c.Warnings() {
		switch {
		case slices.Contains(chosen, text):
			warnings = append(warnings, problem.Notes(text)...)
		case slices.Contains(managed, text):
			warnings = append(warnings, problem.ID("publication-of-other-connector").Warnings(text)...)
		default:
			warnings = append(warnings, problem.ID("published-without-identity").Warnings(text)...)
		}
	}
	return warnings
}

// TableError is an error that concerns one table. Its text is that of Err.
type TableError struct {
	Table string
	Err   error
}

func (e *TableError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *TableError) Unwrap() error { return e.Err }

// aboutTable returns nil if err is nil.
func aboutTable(t replication.Table, err error) error {
	if err == nil {
		return nil
	}
	return &TableError{t.String(), err}
}

// identityWarnings names the published partitioned tables whose new partitions get no replica identity.
func identityWarnings(
	ctx context.Context, v *Result, published []replication.Table,
) (warnings []problem.Problem, err error) {
	roots := tablesWith(published, func(t replication.Table) bool {
		return t.Partitioned && t.Identity != replication.IdentityDefault
	})
	if len(roots) == 0 {
		return nil, nil
	}
	indexes, err := usableIndexes(ctx, v.in.Conn, oidsOf(roots))
	if err != nil {
		return nil, err
	}
	for _, oid := range oidsOf(roots) {
		if t := roots[oid]; !slices.ContainsFunc(indexes[oid], func(i uniqueIndex) bool { return i.Primary }) {
			w := warnAbout("new-partitions-lack-identity",
				t.String(), "partitions do not inherit the replica identity of %s: UPDATE and DELETE on a "+
					"new partition fail until it has its own; a primary key avoids this", t)
			warnings = append(warnings, w)
		}
	}
	return warnings, nil
}
