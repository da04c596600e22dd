package wiring

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/template"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/survey"
)

// tableEntries lists the table names and patterns in the configuration, so that the connector can report those that
// match no table.
func tableEntries(c config.Config) []survey.Entry {
	var entries []survey.Entry
	patterns := func(path string, globs config.Globs) {
		for _, g := range globs {
			if g == "*.*" { // the default; an empty database is not an error
				continue
			}
			pattern, excludes := strings.CutPrefix(g, "!")
			exact, _ := config.ExactName(pattern)
			entries = append(entries, survey.Entry{
				Path: path, Pattern: pattern, Exact: exact, Excludes: excludes, Match: config.Globs{pattern}.Match,
			})
		}
	}
	names := func(path string, tables []string) {
		for _, name := range tables {
			if glob.IsPattern(name) {
				patterns(path, config.Globs{name})
				continue
			}
			entries = append(entries, survey.Entry{
				Path: path, Pattern: name, Exact: name,
				Match: func(schema, table string) bool { return schema+"."+table == name },
			})
		}
	}
	patterns(survey.EntryTables, c.Source.Tables)
	patterns(survey.EntryNotRead, c.Snapshot.Exclude)
	names("source.columns", slices.Sorted(maps.Keys(c.Source.Columns)))
	names("source.keys", slices.Sorted(maps.Keys(c.Source.Keys)))
	names("source.rows", slices.Sorted(maps.Keys(c.Source.Rows)))
	names("snapshot.rows", slices.Sorted(maps.Keys(c.Snapshot.Rows)))
	names("source.dropped-partitions", slices.Sorted(maps.Keys(c.Source.DroppedPartitions)))
	patterns("source.replica-identity", slices.Sorted(maps.Keys(c.Source.ReplicaIdentity)))
	if c.Source.SignalTable != "" {
		names("source.signal-table", []string{c.Source.SignalTable})
	}
	names("topics.overrides", slices.Sorted(maps.Keys(c.Topics.Overrides)))
	for _, r := range c.Topics.Routes {
		if pattern, err := template.CompilePattern(r.Match); err == nil { // loading the file has reported an error
			entries = append(entries, survey.Entry{
				Path: "topics.routes", Pattern: r.Match,
				Match: func(schema, table string) bool { return pattern.Match(schema, table) != nil },
			})
		}
	}
	return entries
}
