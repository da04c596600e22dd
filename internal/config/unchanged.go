package config

import (
	"fmt"
	"slices"
)

// Unchanged says which updates of a table count as changing nothing.
type Unchanged struct {
	Ignore []string `yaml:"ignore"` // columns whose changes alone produce no record
}

// skipUnchanged validates an entry of source.skip-unchanged.
func (v *validator) skipUnchanged(c Config, path, table string) {
	ignore := c.Source.SkipUnchanged[table].Ignore
	v.distinct(path+".ignore", ignore, "column")
	for i, column := range ignore {
		if slices.Contains(c.Source.Keys[table], column) {
			v.report(fmt.Sprintf("%s.ignore[%d]", path, i), column,
				"is a column of source.keys, whose changes are always sent", "remove it")
		}
	}
}
