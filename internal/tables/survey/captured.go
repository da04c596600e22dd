package survey

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file protects the tables that are being captured when a check finds a problem (DESIGN, invariant 11).

// isCurrent reports whether a table was being captured until this survey.
func (s *Surveyor) isCurrent(v *Result, oid uint32, table string) bool {
	cp := &v.in.Checkpoint
	switch member := cp.Members[table]; {
	case v.in.Streaming:
		return s.selected[oid]
	case cp.Members == nil: // from a release without members
		return cp.Tables[oid].Table == table
	default:
		return oid != 0 && member.OID == oid && checkpoint.IsCaptured(member)
	}
}

// mistakes marks the findings of a check as mismatches between the configuration and the table.
func mistakes(c check) check {
	return func(ctx context.Context, v *Result) ([]SetAside, error) {
		found, err := c(ctx, v)
		for i := range found {
			found[i].mistake = true
		}
		return found, err
	}
}

// refuseMistakes refuses a configuration that would end the capture of a table by mistake. Its changes then wait in the
// WAL. Once the configuration has streamed, a mismatch comes from DDL, and must not stop the other tables.
func (s *Surveyor) refuseMistakes(v *Result) error {
	if s.streamed {
		return nil
	}
	var problems []error
	for _, a := range v.SetAside {
		if a.mistake && s.isCurrent(v, a.oid, a.Table) && !v.in.AllReasons { // a Preview lists the table itself
			problems = append(problems, &checkpoint.Refusal{
				What:   fmt.Sprintf("table %s is captured, but does not match the configuration: %s", a.Table, a.Reason),
				Risk:   "its changes would be dropped",
				Remedy: a.Advice(),
			})
		}
	}
	return errors.Join(append(problems, s.refuseMisspelled(v))...)
}

// RefusesEdit reports, for a table of a Preview, whether an edit of the file must not cause this: refuseMistakes would
// refuse the start, or an entry seems to have a misspelling of the table's name.
func (a SetAside) RefusesEdit() bool {
	refusesStart := a.mistake && a.intact
	return refusesStart || a.misnamed
}

// refuseMisspelled refuses an entry of source.tables that matches nothing, if a captured table is no longer selected.
func (s *Surveyor) refuseMisspelled(v *Result) error {
	at := slices.IndexFunc(v.all, func(t replication.Table) bool {
		excluded := func(e Entry) bool { return e.Path == EntryTables && e.Excludes && e.Match(t.Schema, t.Name) }
		return s.isCurrent(v, t.OID, t.String()) && !s.selects(t.Schema, t.Name) &&
			!slices.ContainsFunc(s.o.Entries, excluded)
	})
	if at < 0 {
		return nil
	}
	for _, e := range unmatched(s.o.Entries, v.all, v.others, s.suggestions) {
		if e.Path == EntryTables && !e.Excludes && !s.everCaptured(v.in.Checkpoint, e.Exact) {
			return &checkpoint.Refusal{
				What: fmt.Sprintf("%s is captured, but no longer selected, and %s", v.all[at], e.text()),
				Risk: "its changes would be dropped",
				Remedy: fmt.Sprintf("correct the entry; or, to end its capture, add %s to source.tables",
					quoting.Exclusion(v.all[at].String())),
			}
		}
	}
	return nil
}

// publicationOf returns the managed publication that a table belongs in.
func (s *Surveyor) publicationOf(t replication.Table) string {
	o := &s.o.Publications
	onlyEvents := s.isOutbox(t) && !t.DeletesPublished()
	onlyInserts := !t.Updatable && o.KeylessInserts
	if onlyEvents || onlyInserts {
		return o.Publication + replication.InsertSuffix
	}
	return o.Publication
}

// publishedFilter returns the row filter of a table in its managed publication, or "".
func (s *Surveyor) publishedFilter(ctx context.Context, v *Result, t replication.Table) (filter string, err error) {
	if replication.ServerMajor(v.in.Conn.PgConn()) < 15 {
		return "", nil
	}
	err = postgres.QueryRow(ctx, v.in.Conn, `SELECT pg_catalog.pg_get_expr(r.prqual, r.prrelid)
  FROM pg_catalog.pg_publication_rel r JOIN pg_catalog.pg_publication p ON p.oid = r.prpubid
 WHERE p.pubname = $1 AND r.prrelid = $2 AND r.prqual IS NOT NULL`, s.publicationOf(t), t.OID).Scan(&filter)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return "", fmt.Errorf("read the row filter of %s: %w", t, err)
	}
	return filter, nil
}

// planned returns the tables and row filters to publish.
//
// A table that is set aside stays published, so that its dropped changes are noticed and it can return without DDL. It
// leaves only if it must: see SetAside.unpublish. It joins if nothing but its topic is missing. An outbox that is
// set aside is not in the plan, and removable keeps it published.
func (s *Surveyor) planned(ctx context.Context, v *Result) ([]replication.Table, replication.PlanOptions, error) {
	o := s.o.Publications
	o.Rows = maps.Clone(o.Rows)
	for _, t := range v.all { // the plan knows tables only by name
		if filter := s.filterOf(t); filter != "" {
			o.Rows[t.String()] = filter
		}
	}
	maps.Copy(o.Rows, v.keptFilters)
	o.Outbox = slices.DeleteFunc(slices.Clone(o.Outbox), v.isSetAside) // a plan requires each of them to exist
	findings := map[uint32][]SetAside{}
	for _, a := range v.SetAside {
		findings[a.oid] = append(findings[a.oid], a)
	}
	var tables []replication.Table
	for _, t := range v.eligible() {
		found := findings[t.OID]
		keep := len(found) == 0
		publishable := t.Updatable || o.KeylessInserts
		if !keep && !s.o.Existing && !s.isOutbox(t) && publishable &&
			!slices.ContainsFunc(found, func(a SetAside) bool { return a.unpublish }) {
			keep = found[0].topic != "" || slices.Contains(t.Publications, s.publicationOf(t))
			if !keep && o.Rows[t.String()] != "" {
				filter, err := s.publishedFilter(ctx, v, t)
				if err != nil {
					return nil, o, err
				}
				keep = filter != ""
			}
		}
		if keep {
			tables = append(tables, t)
		}
	}
	return tables, o, nil
}
