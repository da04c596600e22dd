package survey

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// This file finds the names under source.columns that match nothing. They may be misspelled.

// findMisnamed finds the tables that an entry of source.columns may be meant for, whose own table does not exist. The
// router applies the same rule to the rows that arrive before a survey.
func (s *Surveyor) findMisnamed(ctx context.Context, v *Result) (found []SetAside, err error) {
	awaited := router.Awaited(v.Columns.Options)
	if len(awaited) == 0 {
		return nil, nil
	}
	tables := tablesWith(v.Selected, func(t replication.Table) bool { return !s.isOutbox(t) })
	described, err := replication.Describe(ctx, v.in.Conn, oidsOf(tables))
	if err != nil {
		return nil, err
	}
	for _, oid := range oidsOf(tables) {
		if described[oid] == nil { // dropped concurrently
			continue
		}
		name := tables[oid].String()
		own := v.Columns.WithInherited(oid, name, s.lineage.Ancestors(oid))
		if a, ok := FromRefusal(oid, name, awaited.Check(described[oid], &own)); ok {
			a.misnamed = true
			found = append(found, a)
		}
	}
	return found, nil
}

// unmatchedColumns returns the results of unmatchedColumnsOf for all entries.
func (s *Surveyor) unmatchedColumns(v *Result, patterns bool) (texts []string) {
	for _, entry := range slices.Sorted(maps.Keys(s.o.Router.Columns)) {
		texts = append(texts, s.unmatchedColumnsOf(v, entry, patterns)...)
	}
	return texts
}

// unmatchedColumnsOf describes the exact column names under a table pattern that none of its tables has had. With
// patterns, it also describes the column patterns of a named table that match nothing.
func (s *Surveyor) unmatchedColumnsOf(v *Result, entry string, patterns bool) (texts []string) {
	if !slices.ContainsFunc(v.all, func(t replication.Table) bool { return glob.Covers(entry, t.String()) }) {
		return nil
	}
	bound := map[string]bool{}
	for _, t := range v.Columns.Bound[entry] {
		for name := range t.Columns {
			bound[name] = true
		}
	}
	o, names := s.o.Router.Columns[entry], slices.Collect(maps.Keys(bound))
	for _, column := range slices.Concat(o.Exclude, slices.Sorted(maps.Keys(o.Masks))) {
		wanted := patterns || glob.IsPattern(entry)
		checked := glob.IsPattern(entry) != glob.IsPattern(column) && wanted
		if checked && !slices.Contains(o.Gone, column) &&
			!slices.ContainsFunc(names, func(name string) bool { return glob.CoversColumn(column, name) }) {
			texts = append(texts, fmt.Sprintf("source.columns hides column %q of %s, and there is no such column",
				column, entry))
		}
	}
	return texts
}

const unmatchedColumnRemedy = "correct the name; if the column is added later, list it under gone as well"

// checkFirstOfPattern finds the new tables of a pattern that hides a column which none of its tables has had. A start
// refuses such an entry, but only if the pattern matches a table then.
func (s *Surveyor) checkFirstOfPattern(_ context.Context, v *Result) (found []SetAside, err error) {
	if !s.streamed {
		return nil, nil
	}
	for _, entry := range slices.Sorted(maps.Keys(s.o.Router.Columns)) {
		if !glob.IsPattern(entry) {
			continue
		}
		texts := s.unmatchedColumnsOf(v, entry, false)
		if texts == nil {
			continue
		}
		for _, t := range v.Selected {
			if glob.Covers(entry, t.String()) && !s.isOutbox(t) && !s.isCurrent(v, t.OID, t.String()) {
				found = append(found, SetAside{oid: t.OID, Table: t.String(), Reason: texts[0], Remedy: unmatchedColumnRemedy})
			}
		}
	}
	return found, nil
}
