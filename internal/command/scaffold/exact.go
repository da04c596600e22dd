package scaffold

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// listTables fills in source.tables for init --exact, and returns the tables that it selects. It excludes the other
// tables of today, so that only later ones get a warning. INHERITS children come and go, and follow their parent.
func (d *Draft) listTables(chosen []*Table) (listed []*Table) {
	isChosen := map[uint32]bool{}
	for _, t := range chosen {
		isChosen[t.oid] = true
	}
	var others []*Table
	used := map[string]bool{} // by schema
	for _, t := range d.tables {
		follows := slices.ContainsFunc(d.inheritance[t.oid], func(parent uint32) bool { return isChosen[parent] })
		switch {
		case follows, glob.Any(d.Outbox, t.String()):
		case isChosen[t.oid]:
			listed, d.listed = append(listed, t), append(d.listed, survey.TablePattern(t.String()))
		default:
			others = append(others, t)
			continue
		}
		used[t.Schema] = true
	}
	if listed == nil {
		d.listed = []string{"!*.*"}
		return nil
	}
	for _, pattern := range d.Tables {
		if name, exact := config.ExactName(pattern); strings.HasPrefix(pattern, "!") {
			d.listed = append(d.listed, pattern)
		} else if exact && !slices.ContainsFunc(d.tables, func(t *Table) bool { return t.String() == name }) {
			d.listed = append(d.listed, pattern) // check reports that it is missing
			d.hiding = append(d.hiding, survey.FirstEntry(survey.EntryKey(name), nil, true))
		}
	}
	for _, t := range others {
		switch {
		case config.Globs(d.listed).Explicit(t.Schema, t.Name):
		case used[t.Schema]:
			d.listed = append(d.listed, "!"+survey.TablePattern(t.String()))
		default:
			d.listed = append(d.listed, "!"+survey.TablePattern(t.Schema)+".*")
		}
	}
	return listed
}

// tablesYAML returns the lines for source.tables.
func (d Draft) tablesYAML() string {
	if d.listed == nil && len(d.Tables) == 0 {
		return "  tables: []  # only events are sent\n"
	}
	if d.listed == nil {
		return "  tables: " + sequence(d.Tables) + "  # \"!public.audit_*\" excludes tables\n"
	}
	var b strings.Builder
	b.WriteString("  unlisted: warn  # the status and check name the tables and columns that this file lacks\n" +
		"  tables:  # no other table is sent\n")
	for _, pattern := range d.listed {
		b.WriteString("    - " + quoting.YAML(pattern) + "\n")
	}
	return b.String()
}
