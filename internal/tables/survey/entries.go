package survey

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/replication"
)

// Entry is a table name or pattern from the configuration.
type Entry struct {
	Path    string // of the setting, such as source.tables
	Pattern string // as written, without a leading !
	Exact   string // schema.table; empty for a pattern
	// Excludes is set if the pattern began with !.
	Excludes bool
	Match    func(schema, table string) bool
}

// These values of Entry.Path have a special meaning.
const (
	EntryTables  = "source.tables"    // selects tables
	EntryNotRead = "snapshot.exclude" // excludes tables from snapshots
)

// names reports whether e selects the table by its name.
func (e Entry) names(table string) bool { return !e.Excludes && e.Exact == table }

// requiresTable reports whether e is an exact name that source.tables selects.
func (e Entry) requiresTable() bool { return e.Path == EntryTables && !e.Excludes && e.Exact != "" }

func (e Entry) String() string {
	if e.Excludes {
		return fmt.Sprintf("%q", "!"+e.Pattern)
	}
	return fmt.Sprintf("%q", e.Pattern)
}

// miss is an entry that matches no table.
type miss struct {
	Entry
	near string // the name or pattern that it may be a misspelling of, or ""
}

// text describes m for a warning or a refusal.
func (m miss) text() string {
	text := fmt.Sprintf("no table matches %s of %s", m.Entry, m.Path)
	if m.near != "" {
		text += "; did you mean " + m.near + "?"
	}
	return text
}

// unmatched returns the entries that match no table. The search for the nearest match covers all names, so cache, if
// not nil, keeps its results for the next call.
func unmatched(
	entries []Entry, tables []replication.Table, others []replication.OtherRelation, cache map[string]string,
) (found []miss) {
	isView := func(r replication.OtherRelation) bool { return r.Kind == replication.KindView }
	withViews, withoutViews := namesOf(tables, others), namesOf(tables, slices.DeleteFunc(slices.Clone(others), isView))
	exactWithViews, exactWithoutViews := byFullName(withViews), byFullName(withoutViews)
	for _, e := range entries {
		names, exact := withoutViews, exactWithoutViews // a setting for a view does not reach its tables
		if e.Path == EntryTables {
			names, exact = withViews, exactWithViews
		}
		candidates := names
		if e.Exact != "" {
			candidates = exact[e.Exact]
		}
		if slices.ContainsFunc(candidates, func(n [2]string) bool { return e.Match(n[0], n[1]) }) {
			continue
		}
		key := e.Path + " " + e.Pattern
		near, known := cache[key]
		if !known {
			near = nearest(e, names)
		}
		if cache != nil {
			cache[key] = near
		}
		found = append(found, miss{e, near})
	}
	return found
}

func namesOf(tables []replication.Table, others []replication.OtherRelation) [][2]string {
	names := make([][2]string, 0, len(tables))
	for _, t := range tables {
		names = append(names, [2]string{t.Schema, t.Name})
	}
	for _, r := range others {
		if r.Kind != replication.KindExtension {
			names = append(names, [2]string{r.Schema, r.Name})
		}
	}
	return names
}

// byFullName groups names by schema.table.
func byFullName(names [][2]string) map[string][][2]string {
	groups := make(map[string][][2]string, len(names))
	for _, n := range names {
		full := n[0] + "." + n[1]
		groups[full] = append(groups[full], n)
	}
	return groups
}

// nearest returns the name or pattern that e may be a misspelling of, or "".
func nearest(e Entry, names [][2]string) string {
	schema, table, _ := strings.Cut(e.Pattern, ".")
	best, found := 1+max(len(schema), len(table))/3, [2]string{}
	for _, n := range names {
		d := distance(e.Pattern, n[0]+"."+n[1], e.Exact == "")
		if isPattern := e.Exact == ""; isPattern && n[0] == schema && d > max(1, len(table)/3) {
			continue // three edits make tmp_* match most names
		}
		firstAtLimit := d == best && found == [2]string{}
		if d < best || firstAtLimit {
			best, found = d, n
		}
	}
	if found == [2]string{} {
		return ""
	}
	if e.Exact == "" && distance(table, found[1], true) == 0 {
		return found[0] + "." + table // only the schema is wrong
	}
	return found[0] + "." + found[1]
}

// distance is wording.Distance, except that a difference in case only counts as one edit.
func distance(pattern, name string, globs bool) int {
	if d := wording.Distance([]rune(pattern), []rune(name), globs); d <= 1 || !strings.EqualFold(pattern, name) {
		return d
	}
	return 1
}

// refuseUnmatched returns a refusal for each exact name under source.tables among the unmatched entries.
func refuseUnmatched(entries []miss) (problems []error) {
	for _, e := range entries {
		if e.requiresTable() {
			problems = append(problems, &checkpoint.Refusal{
				What:   e.text(),
				Risk:   "the intended table would not be captured",
				Remedy: "correct the name, or create the table first",
			})
		}
	}
	return problems
}
