package wiring

import (
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// tableEntries lists the table names and patterns in the configuration, so that the connector can report those that
// match no table.
func tableEntries(c config.Config) (entries []survey.Entry) {
	for _, key := range c.TableKeys() {
		for _, text := range key.Entries {
			e := survey.Entry{Path: key.Path, Pattern: text}
			switch {
			case key.Syntax == config.TableRegexps:
				pattern, err := naming.CompilePattern(text)
				if err != nil { // loading the file has reported it
					continue
				}
				e.Match = func(schema, table string) bool { return pattern.Match(schema, table) != nil }
			case text == "*.*": // the default; an empty database is not an error
				continue
			case key.Syntax == config.TableGlobs, glob.IsPattern(text):
				e.Pattern, e.Excludes = strings.CutPrefix(text, "!")
				e.Exact, _ = config.ExactName(e.Pattern)
				e.Match = config.Globs{e.Pattern}.Match
			default:
				e.Exact = text
				e.Match = func(schema, table string) bool { return schema+"."+table == text }
			}
			entries = append(entries, e)
		}
	}
	return entries
}

// excludedNames lists the tables that source.tables excludes without a pattern.
func excludedNames(c config.Config) (names []string) {
	for _, e := range tableEntries(c) {
		if e.Path == survey.EntryTables && e.Excludes && e.Exact != "" {
			names = append(names, e.Exact)
		}
	}
	return names
}
