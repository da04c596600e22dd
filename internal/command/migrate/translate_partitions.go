package migrate

import (
	"slices"
	"strings"
)

// rowTransform is a transformation that reads keys, or the rows in an envelope. It is translated once keys and hidden
// columns are known.
type rowTransform struct {
	option, class string
	tables        map[string]bool // that it applies to
}

func (t *translator) addRowTransform(option, class string, applies func(string) bool) {
	if t.unwrapped() { // it leaves records without an envelope as they are
		t.ignore(option + ".")
		return
	}
	t.rowTransforms = append(t.rowTransforms, t.newRowTransform(option, class, applies))
}

func (t *translator) newRowTransform(option, class string, applies func(string) bool) rowTransform {
	x := rowTransform{option: option, class: class, tables: map[string]bool{}}
	for _, table := range t.captured {
		if applies(t.tableTopic(table)) {
			x.tables[table.String()] = true
		}
	}
	return x
}

func (t *translator) translateRowTransforms() {
	for _, x := range t.rowTransforms {
		applies := func(table Table) bool { return x.tables[table.String()] }
		if slices.ContainsFunc(t.outboxes, applies) {
			t.unsafe(x.option, x.class+" is not applied to outbox events")
		}
		if x.class == "PartitionRouting" {
			t.partitionRouting(x.option, applies)
		} else {
			t.changedState(x.option, applies)
		}
	}
}

// partitionRouting translates only fields that are the same in all records of a key: those of "change" that are in it.
func (t *translator) partitionRouting(option string, applies func(Table) bool) {
	fields := splitList(t.get(option+".partition.payload.fields"), ",")
	partitions, hash := t.number(option+".partition.topic.num"), t.getOr(option+".partition.hash.function", "java")
	ofRow := !slices.ContainsFunc(fields, func(f string) bool {
		return !strings.HasPrefix(f, "change.") || strings.Count(f, ".") > 1
	})
	distinct := len(slices.Compact(slices.Sorted(slices.Values(fields)))) == len(fields)
	if len(fields) == 0 || !ofRow || !distinct || partitions < 1 || !strings.EqualFold(hash, "java") {
		t.unsafe(option, "PartitionRouting is NOT applied; only fields like change.COLUMN and the hash java are translated")
		return
	}
	var left []string
	for _, table := range t.captured {
		columns, exact := t.partitionColumns(table, fields)
		switch {
		case !applies(table) || columns == nil:
		case !exact:
			left = append(left, table.String())
		default:
			o := t.at("topics", "overrides", table.String())
			o["partition-by"], o["partition-hash"], o["partitions"] = columns, "java", partitions
			t.note(option, "a tombstone is in its row's partition, while Debezium places it by the whole key")
		}
	}
	t.reportNames(option, "PartitionRouting is NOT applied, because its fields are not visible key columns that are "+
		"NOT NULL and integers, text or uuid, in", left)
	if t.selectsNewTables() {
		t.unsafe(option, "it applies only to the current tables; add new ones to topics.overrides")
	}
}

// partitionColumns returns the fields that a table has, and whether they give Debezium's partitions.
func (t *translator) partitionColumns(table Table, fields []string) (columns []string, exact bool) {
	exact = true
	for _, field := range fields {
		if c, found := table.column(strings.TrimPrefix(field, "change.")); found {
			columns = append(columns, c.Name)
			exact = exact && t.inKey(table, c) && c.NotNull && !t.hides(table, c.Name) &&
				c.is("int2 int4 int8 text varchar bpchar uuid")
		}
	}
	return columns, exact
}

func (t *translator) changedState(option string, applies func(Table) bool) {
	if t.get(option+".header.unchanged.name") != "" {
		t.unsafe(option, "there is no header for the unchanged columns")
	}
	switch t.get(option + ".header.changed.name") {
	case "":
		return
	case "changed":
	default:
		t.unsafe(option, "the header for the changed columns is named changed")
	}
	t.set("format.changed-columns", true)
	t.note(option, "only updates have the header changed; Debezium 3.7 gives other changes an empty list")
	t.reportTables(option, "these tables get the header too", func(table Table) bool {
		return !applies(table) && table.Full
	})
	t.reportTables(option, "the header needs REPLICA IDENTITY FULL, which these tables lack", func(table Table) bool {
		return applies(table) && !table.Full
	})
}
