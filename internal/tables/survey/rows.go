package survey

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// Filtered returns, by OID, the entry of source.rows that applies or once applied to a table's rows.
func (s *Surveyor) Filtered() map[uint32]string { return s.filtered }

// FilterHashes identifies the entries of source.rows, for checkpoint.Bindings.Filters. Their text may quote row data.
func (s *Surveyor) FilterHashes() map[string]string {
	hashes := map[string]string{}
	for entry, text := range s.o.Publications.Rows {
		hashes[entry] = filterHash(text)
	}
	return hashes
}

func filterHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// filterOf returns the row filter of a table, from all entries that cover it or its parents, or "".
func (s *Surveyor) filterOf(t replication.Table) string {
	if s.isOutbox(t) {
		return ""
	}
	var conditions []string
	for _, entry := range s.filterEntries(t) {
		conditions = append(conditions, s.o.Publications.Rows[entry])
	}
	return glob.And(conditions)
}

// filterRemedy returns the lines of the configuration for a table that has the rows of a filtered one.
func (s *Surveyor) filterRemedy(table, entry string) string {
	return fmt.Sprintf(`to keep the filter, add %s: %s to source.rows ("true" sends all rows); or %s`,
		quoting.YAMLKey(table), quoting.YAML(glob.Condition(s.o.Publications.Rows, entry)), exclusion(table))
}

// checkRows finds tables whose row filter cannot be applied, and tables that would lose theirs with a new name.
func (s *Surveyor) checkRows(ctx context.Context, v *Result) (found []SetAside, err error) {
	o := s.o.Publications
	if len(o.Rows) == 0 {
		return nil, nil
	}
	db, err := replication.ReadDatabase(ctx, v.in.Conn)
	if err != nil {
		return nil, err
	}
	for _, t := range v.Selected {
		var err error
		entry, own := v.filteredAs[t.String()], s.o.Publications.Rows[t.String()] != ""
		keepsEntry := own || entry == "" || slices.Contains(s.filterEntries(t), entry)
		filtered := s.filterOf(t) != "" && keepsEntry
		o.Rows = map[string]string{t.String(): s.filterOf(t)}
		coveredOutbox := entry != "" && s.isOutbox(t) && glob.Covers(entry, t.String())
		if filtered {
			err = replication.CheckFilter(ctx, v.in.Conn, db, t, o)
		} else if entry != "" && !coveredOutbox {
			err = &checkpoint.Refusal{
				What:   fmt.Sprintf("%s holds rows that were filtered as %s, and has no row filter of its own", t, entry),
				Remedy: s.filterRemedy(t.String(), entry),
			}
		}
		if err == nil {
			continue
		}
		a, ok := FromRefusal(t.OID, t.String(), err)
		if !ok {
			return nil, err
		}
		a.unpublish, a.passing = true, replication.IsLocked(err)
		a.noExclusion = !filtered
		// Only then is the filter known to fit the replica identity, so that the application's writes keep working.
		publishable := t.Updatable || s.publicationOf(t) != o.Publication
		if lacksOnlyRights(a) && !t.Owned && publishable {
			a = a.fixedBy(s.publishForeign(v, t)...)
		}
		if !a.passing && filtered && s.isCurrent(v, t.OID, t.String()) {
			if kept, err := s.keepFilter(ctx, v, db, t, &a); err != nil {
				return nil, err
			} else if kept {
				continue
			}
		}
		found = append(found, a)
	}
	return found, nil
}

// lacksOnlyRights reports whether a refused filter fits its table's columns, but the role may not publish it.
func lacksOnlyRights(a SetAside) bool {
	return replication.HasCode(a.refusal.Err, replication.CodeInsufficientPrivilege)
}

// keepFilter handles a captured table whose entry in source.rows cannot be applied, although the table is safe as it is
// published. If the entry was applied before and does not fit the columns, one was renamed, and PostgreSQL's filter has
// followed. The table then continues with that filter. Anything else is a mistake, which keepFilter notes in a.
func (s *Surveyor) keepFilter(
	ctx context.Context, v *Result, db replication.Database, t replication.Table, a *SetAside,
) (kept bool, err error) {
	published, err := s.publishedFilter(ctx, v, t)
	if err != nil {
		return false, err
	}
	if published == "" {
		a.mistake = true
		return false, nil
	}
	o := s.o.Publications
	o.Rows = map[string]string{t.String(): published}
	if err := replication.CheckFilter(ctx, v.in.Conn, db, t, o); checkpoint.IsRefusal(err) {
		return false, nil // the application's writes fail
	} else if err != nil {
		return false, err
	}
	b := v.in.Checkpoint.Bindings
	unedited := b != nil && slices.Equal(glob.All(b.Filters, t.String()), glob.All(s.FilterHashes(), t.String()))
	wasApplied := s.streamed || unedited
	// ALTER PUBLICATION … SET TABLE t WHERE (…): the entry still fits, and the published filter may let other rows pass.
	if wasApplied && !lacksOnlyRights(*a) {
		v.keptFilters[t.String()] = published
		return true, nil
	}
	a.mistake = true
	a.Reason += "; the published filter is " + published
	return false, nil
}

// filterWarnings asks for the entries of source.rows that keepFilter has replaced to be updated.
func (v *Result) filterWarnings() (warnings []string) {
	for _, table := range slices.Sorted(maps.Keys(v.keptFilters)) {
		warnings = append(warnings, fmt.Sprintf("the entry for %s in source.rows no longer fits its columns; "+
			"its published row filter stays in effect; write it as %s",
			table, v.keptFilters[table]))
	}
	return warnings
}

// bindFilters follows filtered rows through RENAME, ATTACH and DETACH. It updates Filtered, and returns the entries by
// the name under which their rows would be published now.
func (s *Surveyor) bindFilters(v *Result) map[string]string {
	cp, rows, known := v.in.Checkpoint, s.o.Publications.Rows, map[uint32]string{}
	if cp.Bindings != nil {
		maps.Copy(known, cp.Bindings.Filtered)
	}
	maps.Copy(known, s.filtered)
	entries := slices.Collect(maps.Keys(rows))
	sort.Slice(entries, func(i, j int) bool { return glob.Precedes(entries[i], entries[j]) })
	entryOf := func(table string) string { // the most specific one
		if at := slices.IndexFunc(entries, func(entry string) bool { return glob.Covers(entry, table) }); at >= 0 {
			return entries[at]
		}
		return ""
	}
	// remember keeps an entry that a table has left, unless the new one names it.
	remember := func(oid uint32, entry string) {
		replaces := rows[known[oid]] == "" || !glob.IsPattern(entry)
		if entry != "" && replaces {
			known[oid] = entry
		}
	}
	for table, m := range cp.Members { // tables and partitions that appeared after the last start
		remember(m.OID, entryOf(table))
		for part := range cp.Trees[m.OID] {
			remember(part, entryOf(table))
		}
	}
	s.filtered = map[uint32]string{}
	roots := map[string]string{}
	bind := func(oid uint32, root string) {
		remember(oid, entryOf(root))
		if rows[known[oid]] != "" {
			s.filtered[oid] = known[oid]
			if roots[root] == "" || !glob.Covers(known[oid], root) {
				roots[root] = known[oid]
			}
		}
	}
	for _, t := range v.all {
		for _, entry := range entries { // partitions that were detached before a catalog poll saw them
			isEntry := func(schema, table string) bool { return glob.Covers(entry, schema+"."+table) }
			if known[t.OID] == "" && s.lineage.Inherits(t.OID, isEntry) {
				known[t.OID] = entry
			}
		}
		bind(t.OID, t.String())
	}
	for _, r := range slices.Concat(v.others, v.attached.list) { // a partition that is kept still binds its root
		if r.Kind == replication.KindView {
			continue
		}
		if rows[r.String()] != "" {
			known[r.OID] = r.String()
		}
		bind(r.OID, r.Root)
	}
	s.bindInheritedFilters(v, roots)
	return roots
}

// verifyRowEntries refuses entries of source.rows whose table never existed. They may be misspelled, or name a view of
// the table that was meant.
func (s *Surveyor) verifyRowEntries(v *Result) error {
	var problems []error
	bound := slices.Collect(maps.Values(s.filtered))
	for _, name := range slices.Sorted(maps.Keys(s.o.Publications.Rows)) {
		if !glob.IsPattern(name) && !slices.Contains(bound, name) && !s.everCaptured(v.in.Checkpoint, name) {
			problems = append(problems, v.refuseRowEntry(name))
		}
	}
	return errors.Join(problems...)
}

func (v *Result) refuseRowEntry(name string) error {
	r := &checkpoint.Refusal{
		What:   fmt.Sprintf("source.rows names %s, and there is no such table", name),
		Risk:   "all rows of the intended table would be sent",
		Remedy: "correct the name, or create the table first",
	}
	for _, other := range v.others {
		if other.String() == name && other.Kind == replication.KindView {
			r.What = fmt.Sprintf("source.rows names %s, which is a view", name)
			r.Remedy = "name the table that the view reads"
		}
	}
	return r
}
