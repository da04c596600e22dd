package content

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/tables/stale"
)

// maxAdded limits the value of an added column that a checkpoint stores, in bytes.
const maxAdded = 1 << 10

// Changes has the reasons why earlier records no longer match, each with its columns, if any.
type Changes map[stale.Subject][]string

// Next returns the Content of a table that had c, and what that means for its earlier records.
//
// sameSession means that c was made with the same Table.Hidden. That lacks the new name of a hidden column until the
// next session, so such a column keeps its rule.
func (c Content) Next(t Table, sameSession bool) (Content, Changes) {
	next := Content{
		OID: t.OID, Files: t.Layout.Files, Settings: t.Settings, Names: t.Layout.Names(),
		Rules: map[int]string{}, Added: map[int]addedValue{},
	}
	sameTable, formerColumns := c.OID == t.OID, strings.Count(c.Names, ",")+1
	for i, column := range t.Layout.Columns {
		number := i + 1
		rule := t.ruleOf(number, column)
		if sameTable && sameSession && c.Rules[number] != "" {
			rule = c.Rules[number]
		}
		switch stored, found := c.Added[number]; {
		case column.Name == "":
		case rule != "":
			next.Rules[number] = rule
		case column.HasValue && len(column.Value) <= maxAdded:
			next.Added[number] = addedValue{Type: column.Type, Text: column.Value}
		case sameTable && found:
			next.Added[number] = stored
		case sameTable && number > formerColumns && !column.HasValue && c.Files == next.Files:
			next.Added[number] = addedValue{}
		}
	}
	changes := Changes{}
	if c.OID != 0 && c.Format != next.Format {
		changes[stale.WhyFormat] = nil
	}
	if c.OID != 0 && c.KeyFormat != next.KeyFormat && len(t.Key) > 0 {
		changes[stale.WhyKeySettings] = nil
	}
	if sameTable { // a table that replaces another is repaired anyway
		c.compareColumns(next, t, changes)
	}
	return next, changes
}

func (c Content) compareColumns(next Content, t Table, changes Changes) {
	former, names := strings.Split(c.Names, ","), strings.Split(next.Names, ",")
	for i, column := range t.Layout.Columns {
		add := func(why stale.Subject) { changes[why] = append(changes[why], column.Name) }
		was, is := c.Rules[i+1], next.Rules[i+1]
		reconfigured := was != is && c.Columns != next.Columns
		isNew := i >= len(former) || former[i] == ""
		switch {
		case column.Name == "":
		case isNew && is != omitted && c.Columns != next.Columns && slices.Contains(t.Streamed, names[i]):
			// ALTER TABLE a ADD region text; UPDATE a …; and a restart with a wider list before the next poll
			add(stale.WhyColumnRules)
		case isNew && is != omitted && column.HasValue:
			add(stale.WhyValueAdded)
		case isNew:
			// ALTER TABLE a ADD paid bool NOT NULL DEFAULT false; VACUUM FULL a
			forgotten := column.Filled && c.Files != next.Files
			if forgotten && is != omitted {
				add(stale.WhyValueLacking)
			}
		case reconfigured && slices.Contains(t.Key, column.Name):
			add(stale.WhyKeySettings)
		case reconfigured && is == omitted:
			add(stale.WhyColumnExcluded)
		case reconfigured:
			add(stale.WhyColumnRules)
		case is == omitted:
		case former[i] != names[i] && column.Filled:
			add(stale.WhyValueAdded)
		case former[i] != names[i], was == omitted:
			add(stale.WhyValueLacking)
		}
	}
}
