package migrate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/config"
)

// This file finds the cases in which options that can be translated give other records for these tables.

// selectsNewTables reports whether source.tables can match a table that it does not name.
func (t *translator) selectsNewTables() bool {
	globs, _ := t.at("source")["tables"].(config.Globs)
	return slices.ContainsFunc(globs, func(g string) bool {
		_, exact := config.ExactName(g)
		return !exact && g[0] != '!'
	})
}

// verifyRows reports the differences that the definitions of the captured tables cause.
func (t *translator) verifyRows() {
	switch value := t.converter("value"); value {
	case avro:
		t.verifyDefaults("value.converter.ignore.default.for.nullables", false)
	case plainJSON, schemaJSON:
		t.verifyDefaults("value.converter.replace.null.with.default", true)
		t.verifyRequired(value == schemaJSON)
	}
	t.reportColumns("types", "Debezium drops or changes values of these columns, and walrelay does not",
		func(_ Table, c Column) bool { return !c.Unknown && !t.equalAsJSON(c) })
	t.reportTables("keys", "Debezium takes the key from other columns; set source.keys", func(table Table) bool {
		return t.namedKey(table) == nil && (!slices.Equal(table.Key, table.DebeziumKey) ||
			slices.ContainsFunc(table.DebeziumKey, func(name string) bool { return t.hides(table, name) }))
	})
	t.reportColumns("keys", "the headers of a key change have these columns as in the key",
		func(table Table, c Column) bool { return t.inKey(table, c) && t.logicalInConnect(c) })
	if t.converter("key") != avro && t.enabled("key.converter.replace.null.with.default", true) {
		t.reportColumns("key.converter.replace.null.with.default", nullStays, func(table Table, c Column) bool {
			return t.inKey(table, c) && c.Default && !c.NotNull
		})
	}
}

const nullStays = "NULL stays NULL, while Debezium sends the column's default"

// verifyDefaults reports columns with a default if an option replaces NULL with it, as it does unless it is set.
func (t *translator) verifyDefaults(option string, replaces bool) {
	if t.enabled(option, replaces) == replaces {
		t.reportColumns(option, nullStays, func(_ Table, c Column) bool { return c.Default && !c.NotNull })
	}
}

// verifyRequired reports NOT NULL columns, which Debezium never sends as null.
func (t *translator) verifyRequired(schemas bool) {
	if !t.unwrapped() || t.rewritesDeletes() {
		t.reportColumns("before", "without REPLICA IDENTITY FULL, deletes have null where Debezium makes up a value",
			func(table Table, c Column) bool {
				return c.NotNull && !table.Full && table.Identity != nil && !slices.Contains(table.Identity, c.Name)
			})
	}
	if schemas {
		t.reportColumns("value.converter.schemas.enable", "in the schemas of values, only key fields are required, "+
			"and none has a default", func(table Table, c Column) bool {
			return c.Default || c.NotNull != slices.Contains(table.Identity, c.Name) || c.is("_enum")
		})
	}
}

// equalAsJSON reports whether a column's JSON is Debezium's.
func (t *translator) equalAsJSON(c Column) bool {
	return !c.Converted && !(c.is("time _time") && t.mode("time.precision") == "isostring") // 24:00
}

// logicalInConnect reports whether a column is one of Connect's own decimals or times, or a struct for a decimal.
// Headers have them in another form than JSON.
func (t *translator) logicalInConnect(c Column) bool {
	return c.is("numeric money") && t.mode("decimal.handling") == "precise" ||
		c.is("date time timestamp") && t.mode("time.precision") == "connect"
}

func (t *translator) mode(name string) string { return strings.ToLower(t.get(name + ".mode")) }

// namedKey returns the table's entry in source.keys.
func (t *translator) namedKey(table Table) []string {
	keys, _ := t.at("source")["keys"].(mapping)
	names, _ := keys[table.String()].([]string)
	return names
}

func (t *translator) inKey(table Table, c Column) bool {
	if named := t.namedKey(table); named != nil {
		return slices.Contains(named, c.Name)
	}
	return slices.Contains(table.Key, c.Name)
}

// hides reports whether a column is left out or masked.
func (t *translator) hides(table Table, column string) bool {
	name := table.String() + "." + column
	return !t.visible(name) || t.masks[name] != nil
}

// reportColumns reports a problem if any of the columns that are sent is affected.
func (t *translator) reportColumns(option, effect string, affected func(Table, Column) bool) {
	var names []string
	for _, table := range t.captured {
		for _, c := range table.Columns {
			if !affected(table, c) {
				continue
			}
			if name := table.String() + "." + c.Name; t.visible(name) {
				names = append(names, name)
			}
		}
	}
	t.reportNames(option, effect, names)
}

func (t *translator) reportTables(option, effect string, affected func(Table) bool) {
	var names []string
	for _, table := range t.captured {
		if affected(table) {
			names = append(names, table.String())
		}
	}
	t.reportNames(option, effect, names)
}

func (t *translator) reportNames(option, effect string, names []string) {
	const shown = 8
	if len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
	}
	if names != nil {
		t.unsafe(option, effect+": "+strings.Join(names, ", "))
	}
}

// skipUnchanged lists the tables whose updates have an old row. Debezium compares no others.
func (t *translator) skipUnchanged() {
	const option = "skip.messages.without.change"
	if !t.enabled(option, false) {
		return
	}
	for _, table := range t.captured {
		if table.Full {
			t.at("source", "skip-unchanged", table.String())
		}
	}
	t.reportColumns(option, "an update is sent if it changes only what these masks hide", func(table Table, c Column) bool {
		return table.Full && t.hides(table, c.Name)
	})
	if t.selectsNewTables() {
		t.unsafe(option, "it applies only to the current tables; add new ones to source.skip-unchanged")
	}
}
