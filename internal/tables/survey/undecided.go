package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// This file finds the columns about which the configuration has yet to decide: secrets, new columns beside
// hidden ones, and what include lists lack.

// fate is what happens to an undecided column, in the words of its warning.
type fate string

const (
	decided        fate = ""
	secretSent     fate = "looks like a secret, and is sent in clear"
	sentBefore     fate = "was sent, and now counts as a secret"
	secretWithheld fate = "looks like a secret, and is withheld"
	secretDerived  fate = "is generated from a hidden column, and is withheld"
	newWithheld    fate = "is withheld, because it is new or renamed in a table that hides a column"
	notIncluded    fate = "is withheld, because its include list lacks it"
)

// columnReview is one table whose columns are compared with source.columns.
type columnReview struct {
	table   replication.Table
	columns []Column
	sources sources
	entries []string // of source.columns that are bound to it
	// parentWarns means that it inherits from a selected table, whose entry would cover it.
	parentWarns bool
}

// checkSecrets finds the tables whose key would be withheld. It also collects the warnings about undecided columns.
func (s *Surveyor) checkSecrets(ctx context.Context, v *Result) (found []SetAside, err error) {
	s.followed = s.lineage.Secrets().Followed()
	tables := s.tablesToReview(v)
	var known map[uint32][]string
	var reviews []columnReview
	err = postgres.Together(ctx, v.in.Conn, func() (err error) {
		known, err = s.columnNames(ctx, v, tables) // first, so that the reviews see any secret among them
		return err
	}, func() (err error) {
		reviews, err = s.columnReviews(ctx, v, tables)
		return err
	})
	if err != nil {
		return nil, err
	}
	defer postgres.ReadTogether(v.in.Conn, replication.OIDs(tables)).End()
	fates := map[uint32]map[fate][]Column{}
	byAge := func(a, b columnReview) int { return cmp.Compare(a.table.OID, b.table.OID) }
	for _, r := range slices.SortedFunc(slices.Values(reviews), byAge) { // a new tenant follows the older ones
		if fates[r.table.OID], err = s.undecidedColumns(ctx, v, r); err != nil {
			return nil, err
		}
	}
	for _, r := range reviews {
		oid := r.table.OID
		for _, f := range slices.Sorted(maps.Keys(fates[oid])) {
			found = append(found, s.reportColumns(v, r, f, fates[oid][f])...)
		}
		withheld := s.lineage.Secrets().Withheld(oid)
		known[oid] = nil
		for _, c := range r.columns {
			if withheld[c.number] == "" {
				known[oid] = append(known[oid], c.Name)
			}
		}
	}
	s.lineage.Secrets().Know(known)
	return slices.DeleteFunc(found, func(a SetAside) bool { return !v.in.AllReasons && v.isSetAside(a.Table) }), nil
}

// tablesToReview returns the selected tables without the outboxes. A start adds those that it has just set aside,
// because consumers have their columns too; see refuseUndecided.
func (s *Surveyor) tablesToReview(v *Result) []replication.Table {
	tables := slices.Clone(v.Selected)
	if !s.streamed && !v.in.AllReasons {
		for _, t := range v.all {
			if s.isCurrent(v, t.OID, t.String()) && v.isSetAside(t.String()) {
				tables = append(tables, t)
			}
		}
	}
	return slices.DeleteFunc(tables, s.isOutbox)
}

// columnNames returns the names of all columns of the tables, by OID.
func (s *Surveyor) columnNames(
	ctx context.Context, v *Result, tables []replication.Table,
) (map[uint32][]string, error) {
	names := map[uint32][]string{}
	if !s.o.Router.WithholdSecrets || len(tables) == 0 {
		return names, nil
	}
	// The lineage asks for all tables too, and postgres.Relist keeps one result for both.
	all, wanted := tablesByOID(v.all), tablesByOID(tables)
	numbered, err := replication.NumberedColumns(ctx, v.in.Conn, nil, oidsOf(all))
	for _, t := range numbered {
		if _, ok := wanted[t.OID]; ok {
			names[t.OID] = slices.Collect(maps.Values(t.Columns))
		}
	}
	return names, err
}

// reportColumns stores what v must say about the columns of one fate. It returns the table if it must be set aside.
func (s *Surveyor) reportColumns(v *Result, r columnReview, f fate, columns []Column) []SetAside {
	if at := slices.IndexFunc(columns, isKey); at >= 0 && f != secretSent && f != notIncluded {
		why := "looks like a secret"
		if f == newWithheld {
			why = "is new or renamed in a table that hides a column"
		}
		a := SetAside{
			oid: r.table.OID, Table: r.table.String(), cause: "a key column that " + why,
			Reason: fmt.Sprintf("key column %s.%s %s", r.table, columns[at].Name, why),
			Remedy: s.columnDecisions(v, r, columns), noExclusion: true,
		}
		v.secretKeys = append(v.secretKeys, a)
		if f != sentBefore {
			return []SetAside{a}
		}
	}
	columns = slices.DeleteFunc(columns, func(c Column) bool { return c.inherited && r.parentWarns })
	if len(columns) == 0 {
		return nil
	}
	w := columnWarning(r.table, f, columns, s.columnDecisions(v, r, columns))
	if f == sentBefore {
		v.sentSecrets = append(v.sentSecrets, decision{what: w.Text, lines: w.Remedy})
	} else {
		v.undecided = append(v.undecided, w)
	}
	return nil
}

func isKey(c Column) bool { return c.Key }

func tablesByOID(tables []replication.Table) map[uint32]replication.Table {
	return tablesWith(tables, func(replication.Table) bool { return true })
}

// columnReviews reads those of the tables that may have an undecided column.
func (s *Surveyor) columnReviews(
	ctx context.Context, v *Result, list []replication.Table,
) (reviews []columnReview, err error) {
	tables := tablesByOID(list)
	if len(tables) == 0 {
		return nil, nil
	}
	var oids []uint32
	entries := map[uint32][]string{}
	for _, entry := range slices.Sorted(maps.Keys(v.Columns.Bound)) {
		for _, t := range v.Columns.Bound[entry] {
			entries[t.OID] = append(entries[t.OID], entry)
		}
	}
	for oid := range tables {
		if len(entries[oid]) > 0 || s.lineage.Secrets().MayWithhold(oid) {
			oids = append(oids, oid)
		}
	}
	columns, err := readStoredSecrets(ctx, v.in.Conn, oids)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(columns, func(oid uint32, _ []Column) bool { return tables[oid].OID == 0 })
	if len(columns) == 0 {
		return nil, nil
	}
	keys, err := s.recordKeys(ctx, v, tablesWith(list, func(t replication.Table) bool {
		mayHaveOtherKey := s.o.Router.Debezium != nil || len(glob.Value(s.o.Router.Keys, t.String())) > 0
		return mayHaveOtherKey && columns[t.OID] != nil
	}))
	if err != nil {
		return nil, err
	}
	generated, err := readSources(ctx, v.in.Conn, columns)
	if err != nil {
		return nil, err
	}
	for _, t := range list {
		r := columnReview{table: t, columns: columns[t.OID], sources: generated[t.OID], entries: entries[t.OID]}
		if r.columns == nil {
			continue
		}
		for i, c := range r.columns {
			r.columns[i].Key = c.Key || slices.Contains(keys[t.OID], c.Name)
		}
		r.parentWarns = slices.ContainsFunc(s.lineage.InheritsFrom(t.OID), func(at uint32) bool { return columns[at] != nil })
		reviews = append(reviews, r)
	}
	return reviews, nil
}

// undecidedColumns leaves out the columns that PostgreSQL does not publish.
func (s *Surveyor) undecidedColumns(ctx context.Context, v *Result, r columnReview) (map[fate][]Column, error) {
	rules, byFate := v.Columns.Of(r.table.OID, r.table.String(), nil), map[fate][]Column{}
	publication := ""
	if exists := v.in.PublicationFound || v.in.Streaming; exists && s.o.Existing {
		publication = s.o.Publications.Publication
	}
	// A withheld secret decides about the new columns, and both decide about the generated ones.
	byTurn := func(a, b Column) int { return a.turn() - b.turn() }
	for _, c := range slices.SortedStableFunc(slices.Values(r.columns), byTurn) {
		f := s.fateOf(r, rules, c)
		if f == decided {
			continue
		}
		if c.generated || publication != "" {
			unsent, err := replication.UnsentColumns(ctx, v.in.Conn, r.table.OID, publication)
			if err != nil {
				return nil, err
			}
			if slices.Contains(unsent, c.Name) {
				continue
			}
		}
		byFate[f] = append(byFate[f], c)
	}
	return byFate, nil
}

// turn orders the columns for fateOf.
func (c Column) turn() int {
	switch {
	case c.Secret:
		return 0
	case c.generated:
		return 2
	}
	return 1
}

// fateOf also updates lineage.Secrets. rules are those that are in effect for the table.
func (s *Surveyor) fateOf(r columnReview, rules router.ColumnOptions, c Column) fate {
	oid, secrets := r.table.OID, s.lineage.Secrets()
	switch {
	case lacks(rules, c) && !s.leftOutOnPurpose(r, rules, c):
		return notIncluded
	case rules.Hides(c.Name), slices.Contains(rules.Include, glob.ColumnEntry(c.Name)):
		secrets.Forget(oid, c.number)
		return decided
	}
	derived := r.sources.derives(c, r.columns, func(from Column) bool {
		return rules.Hides(from.Name) || secrets.Withheld(oid)[from.number] != ""
	})
	isSecret := c.Secret || derived
	if !s.o.Router.WithholdSecrets {
		if isSecret {
			return secretSent
		}
		return decided
	}
	withheld := secrets.Observe(oid, c.number, c.Name, isSecret)
	switch {
	case !withheld:
		return decided
	case isSecret && !s.streamed && secrets.WasSent(oid, c.number, c.Name): // later, DDL must not stop the other tables
		return sentBefore
	case c.Secret:
		return secretWithheld
	case derived:
		return secretDerived
	}
	return newWithheld
}

// lacks reports whether there is an include list without the column.
func lacks(o router.ColumnOptions, c Column) bool {
	return o.Include != nil && !glob.AnyColumn(o.Include, c.Name)
}

// leftOutOnPurpose applies source.unlisted. Unlike the file, rules also exclude what existed when a list was written.
func (s *Surveyor) leftOutOnPurpose(r columnReview, rules router.ColumnOptions, c Column) bool {
	if s.o.Router.Unlisted == nil {
		return glob.AnyColumn(rules.Exclude, c.Name)
	}
	return slices.ContainsFunc(r.entries, func(entry string) bool {
		return glob.AnyColumn(s.o.Router.Columns[entry].Exclude, c.Name)
	})
}

func columnWarning(t replication.Table, f fate, columns []Column, remedy string) problem.Problem {
	var others []string
	for _, c := range columns[1:] {
		others = append(others, c.Name)
	}
	kind := fmt.Sprintf("%s %s", columns[0].Name, f)
	if others != nil {
		kind += "; the same holds for " + wording.List(others, 20)
	}
	w := problem.Undecided.About(t.String(), fmt.Sprintf("column %s.%s", t, kind))
	w.ID, w.Kind, w.Remedy = "column-undecided", kind, remedy
	return w
}

// columnWarnings returns v.undecided, as it reads once all checks have run.
func (v *Result) columnWarnings() []problem.Problem {
	warnings := slices.Clone(v.undecided)
	for i, w := range warnings {
		if v.isSetAside(w.Table()) {
			warnings[i].Text += " (once its table is captured)"
		}
	}
	return warnings
}

// columnDecisions returns the lines that send the columns, and those that hide them.
func (s *Surveyor) columnDecisions(v *Result, r columnReview, columns []Column) string {
	key := s.entryToExtend(r, columns[0])
	o, exists := s.o.Router.Columns[key]
	names, hiding := columnList(columns), hidingRules(columns)
	if v.in.Migrated || key != r.table.String() { // the entry's table may lack the columns
		hiding = append(hiding, "gone: ["+names+"]")
	}
	if o.Include == nil {
		names = `"*", ` + names
	}
	text := fmt.Sprintf("under source.columns, add %s to hide, or %s to send",
		formatEntry(key, hiding...), formatEntry(key, "include: ["+names+"]"))
	if exists {
		text += "; merge that into the entry that is there"
	}
	if slices.ContainsFunc(columns, Column.NeedsMask) {
		text += "; " + GuessableHash
	}
	return text
}

// entryToExtend prefers an existing entry, because a new one for a renamed table would replace that of its old name.
func (s *Surveyor) entryToExtend(r columnReview, c Column) string {
	key := EntryKey(r.table.String())
	_, hasOwn := s.o.Router.Columns[key]
	for _, entry := range r.entries {
		if lacks(s.o.Router.Columns[entry], c) {
			return entry
		}
		if !hasOwn && !glob.IsPattern(entry) {
			key = entry
		}
	}
	return key
}
