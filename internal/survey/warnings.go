package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// setupWarnings returns a warning for each text. They name no table, so they are never combined.
func setupWarnings(id problem.ID, texts []string) []problem.Problem {
	warnings := problem.Warnings(problem.Setup, texts...)
	for i := range warnings {
		warnings[i].ID = id
	}
	return warnings
}

// warnAbout returns a warning about the setup of a table or topic. Those with the same format are combined.
func warnAbout(id problem.ID, subject, format string, args ...any) problem.Problem {
	w := problem.Setup.About(subject, fmt.Sprintf(format, args...))
	w.ID, w.Kind = id, format
	return w
}

// noteAbout is warnAbout for a warning that describes a choice, and so raises no ticket.
func noteAbout(id problem.ID, subject, format string, args ...any) problem.Problem {
	w := warnAbout(id, subject, format, args...)
	w.Harmless = true
	return w
}

// entryWarnings takes the results of unmatched. An entry may wait for later tables, or outlive a dropped one. That is
// harmless, unless it looks misspelled, or selects a table by its name.
func entryWarnings(entries []miss) (warnings []problem.Problem) {
	for _, e := range entries {
		warnings = append(warnings, problem.Problem{
			ID: "entry-matches-nothing", Code: problem.Setup, Warning: true, Text: e.text(),
			Harmless: !e.requiresTable() && e.near == "",
		})
	}
	return warnings
}

// coverageWarnings tells the options that a publication's owner has chosen from the dangers.
func coverageWarnings(c replication.Coverage) []problem.Problem {
	chosen := replication.Coverage{Publication: c.Publication, ByLeaf: c.ByLeaf}.Warnings()
	warnings := setupWarnings("setup-warning", c.Warnings())
	for i, w := range warnings {
		warnings[i].Harmless = slices.Contains(chosen, w.Text)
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

// statusWarnings returns the warnings that belong in the status, and logs the new ones among the others.
func (s *Surveyor) statusWarnings(all []problem.Problem) (shown []problem.Problem) {
	var standing []problem.Problem
	for _, p := range all {
		if p.Standing {
			standing = append(standing, p)
		} else {
			shown = append(shown, p)
		}
	}
	problem.LogNew(s.o.Logger, s.standing, standing)
	s.standing = standing
	return shown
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
			w.Standing = true
			warnings = append(warnings, w)
		}
	}
	return warnings, nil
}
