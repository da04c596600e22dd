package config

import (
	"fmt"
	"maps"
	"slices"
)

// Unchanged says which updates of a table count as changing nothing.
type Unchanged struct {
	Ignore []string `yaml:"ignore"` // columns whose changes alone produce no record
}

// skipUnchanged validates source.skip-unchanged.
func (v *validator) skipUnchanged(c Config) {
	for _, table := range slices.Sorted(maps.Keys(c.Source.SkipUnchanged)) {
		path, ignore := join("source.skip-unchanged", table), c.Source.SkipUnchanged[table].Ignore
		v.plainTable(c, path, table, "remove the entry; updates of an outbox produce no record")
		v.distinct(path+".ignore", ignore, "column")
		for i, column := range ignore {
			if slices.Contains(c.Source.Keys[table], column) {
				v.report(fmt.Sprintf("%s.ignore[%d]", path, i), column,
					"is a column of source.keys, whose changes are always sent", "remove it")
			}
		}
	}
}
