package survey

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// This file finds the names under source.columns that match nothing. They may be misspelled.

// findMisnamed finds the tables that an entry of source.columns may be meant for, whose own table does not exist. The
// router applies the same rule to the rows that arrive before a survey.
func (s *Surveyor) findMisnamed(ctx context.Context, v *Result) (found []SetAside, err error) {
	awaited := router.Awaited(v.Columns.Options)
	maps.DeleteFunc(awaited, func(entry string, _ router.ColumnOptions) bool { return glob.IsPattern(entry) })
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

// unmatchedColumns returns the warnings of unmatchedColumnsOf for all entries.
func (s *Surveyor) unmatchedColumns(v *Result) (texts []string) {
	for _, entry := range slices.Sorted(maps.Keys(s.o.Router.Columns)) {
		for _, r := range s.unmatchedColumnsOf(v, entry, true) {
			texts = append(texts, r.What)
		}
	}
	return texts
}

// unmatchedColumnsOf describes the exact column names under a table pattern that none of its tables has had. With
// patterns, it also describes the column patterns of a named table that match nothing.
func (s *Surveyor) unmatchedColumnsOf(v *Result, entry string, patterns bool) (found []*checkpoint.Refusal) {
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
			found = append(found, router.RefuseUnmatched(entry, column))
		}
	}
	isCovered := func(t replication.Table) bool { return glob.Covers(entry, t.String()) }
	if len(found) == 0 || !slices.ContainsFunc(v.all, isCovered) { // last, because each table may have an entry
		return nil
	}
	return found
}

// refusesUnmatched reports whether a column that none of a pattern's tables has had refuses the start. As in
// refuseMistakes, it does so only if the file is the cause. A table that DDL has brought must not stop the others.
func (s *Surveyor) refusesUnmatched(v *Result, entry string) bool {
	isCurrent := func(t replication.Table) bool {
		return glob.Covers(entry, t.String()) && s.isCurrent(v, t.OID, t.String())
	}
	return !s.streamed && (v.in.Checkpoint.IsZero() || slices.ContainsFunc(v.all, isCurrent))
}

// checkFirstOfPattern finds the new tables of a pattern that hides a column which none of its tables has had. The
// router applies the same rule to the rows that arrive before a survey.
func (s *Surveyor) checkFirstOfPattern(_ context.Context, v *Result) (found []SetAside, err error) {
	for _, entry := range slices.Sorted(maps.Keys(s.o.Router.Columns)) {
		if !glob.IsPattern(entry) {
			continue
		}
		unmatched := s.unmatchedColumnsOf(v, entry, false)
		if unmatched == nil || s.refusesUnmatched(v, entry) {
			continue
		}
		for _, t := range v.Selected {
			if glob.Covers(entry, t.String()) && !s.isOutbox(t) && !s.isCurrent(v, t.OID, t.String()) {
				first := unmatched[0]
				found = append(found, SetAside{oid: t.OID, Table: t.String(), Reason: first.What, Remedy: first.Remedy})
			}
		}
	}
	return found, nil
}
