package scaffold

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

// separateIDs gives outboxes topics of their own if their ids are numbers that each counts by itself. In one topic, a
// consumer that skips repeated ids would drop events. check warns about the entries that this cannot change.
func (d *Draft) separateIDs() {
	var counted []*Entry
	for _, name := range d.Outbox {
		if e := d.entries[name]; e != nil && e.keys["topic"] != "" && e.hasNumericID() {
			counted = append(counted, e)
		}
	}
	topicOf := func(e *Entry) string { return survey.TopicShape(e.keys["topic"], e.table.Schema, e.table.Name) }
	for _, sharing := range wording.GroupBy(counted, topicOf) {
		var tables []*Table
		var sequences []string
		for _, e := range sharing {
			for _, t := range d.tablesOf(e.Table()) {
				tables, sequences = append(tables, t), append(sequences, t.column(e.roles["id"]).Default)
			}
		}
		sharesSequence := len(tables) > 1 && len(slices.Compact(sequences)) == 1 && strings.HasPrefix(sequences[0], "nextval(")
		if sharesSequence {
			continue
		}
		for _, e := range sharing {
			e.separateFrom(tables)
		}
	}
}

func (e *Entry) hasNumericID() bool {
	id := e.table.column(e.roles["id"])
	return id != nil && id.isInteger()
}

// separateFrom adds to the topic what tells the entry's tables from some others, and from the later ones of its pattern.
func (e *Entry) separateFrom(tables []*Table) {
	schemas, names, _ := strings.Cut(e.pattern, ".")
	inOtherSchema := func(t *Table) bool { return t.Schema != e.table.Schema }
	inSameSchema := func(t *Table) bool { return t.Schema == e.table.Schema && t.Name != e.table.Name }
	var suffix string
	if glob.IsPattern(schemas) || slices.ContainsFunc(tables, inOtherSchema) {
		suffix += ".{schema}"
	}
	if glob.IsPattern(names) || slices.ContainsFunc(tables, inSameSchema) {
		suffix += ".{table}"
	}
	if suffix == "" {
		return
	}
	e.keys["topic"] = strings.TrimSuffix(e.keys["topic"], `"`) + suffix + `"`
	why := "its topic ends in " + suffix + ", because other outboxes can have the same event ids"
	e.doubts, e.notes = append(e.doubts, why), append(e.notes, "Check: "+why+".")
}
