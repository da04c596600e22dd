package config

import "slices"

// droppedPartitions validates an entry of source.dropped-partitions.
func (v *validator) droppedPartitions(c Config, path, table string) {
	keepsRows := slices.Contains(c.Source.Skip, "delete") || slices.Contains(c.Source.Skip, "truncate")
	switch value := c.Source.DroppedPartitions[table]; {
	case value != "keep" && value != "delete":
		v.report(path, quoteEmpty(value), "is not a known setting", "write keep or delete, or remove the entry")
	case value == "delete" && keepsRows:
		v.report(path, value, "contradicts source.skip, under which no repair deletes rows",
			"write keep, or remove delete and truncate from source.skip")
	}
}
