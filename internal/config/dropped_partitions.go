package config

import (
	"maps"
	"slices"
)

// droppedPartitions validates source.dropped-partitions.
func (v *validator) droppedPartitions(c Config) {
	keepsRows := slices.Contains(c.Source.Skip, "delete") || slices.Contains(c.Source.Skip, "truncate")
	for _, table := range slices.Sorted(maps.Keys(c.Source.DroppedPartitions)) {
		path := join("source.dropped-partitions", table)
		v.plainTable(c, path, table, "remove the entry; the partitions of an outbox are dropped without a warning")
		switch value := c.Source.DroppedPartitions[table]; {
		case !slices.Contains([]string{"warn", "keep", "delete"}, value):
			v.report(path, quoteEmpty(value), "is not a known setting", "write warn, keep or delete")
		case value == "delete" && keepsRows:
			v.report(path, value, "contradicts source.skip, under which no repair deletes rows",
				"write keep, or remove delete and truncate from source.skip")
		}
	}
}
