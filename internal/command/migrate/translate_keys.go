package migrate

import "slices"

const keysChange = "keys would change, and with them the partitions of rows"

// extractKeys translates ExtractField$Key to format.key: string, which applies to all tables.
func (t *translator) extractKeys() {
	fields := map[string][]string{} // by table
	for _, x := range t.keyExtractions {
		t.ignore(x.option + ".")
		for table := range x.tables {
			fields[table] = append(fields[table], t.get(x.option+".field"))
		}
	}
	for _, x := range t.keyExtractions {
		if obstacle := t.textKeyObstacle(fields); obstacle != "" {
			t.unsafe(x.option, x.class+" is NOT applied, because "+obstacle+"; "+keysChange)
			continue
		}
		t.set("format.key", "string")
		t.note(x.option, "format.key: string also applies to logical messages, and to new tables, whose keys must have "+
			"one column")
		t.reportColumns(x.option, keysChange+", because walrelay writes PostgreSQL's text, without quotes, for",
			func(table Table, c Column) bool {
				sameText := c.plainText() && t.converter("key") == rawBytes
				return t.inKey(table, c) && !c.integer() && !sameText
			})
	}
}

// textKeyObstacle returns why format.key: string cannot replace the extraction of these fields, or "".
func (t *translator) textKeyObstacle(fields map[string][]string) string {
	isJSON := t.converter("key") == plainJSON && slices.Contains([]string{"", "JsonConverter"}, t.class("key.converter"))
	switch {
	case !isJSON && t.converter("key") != rawBytes:
		return "it is translated only for StringConverter, and for JsonConverter without schemas"
	case slices.ContainsFunc(t.routers, func(r topicRouter) bool { return r.field != "" }):
		return "a router adds a field to the keys"
	}
	for _, table := range t.captured {
		key := t.namedKey(table)
		if key == nil {
			key = table.Key
		}
		if len(key) > 0 && !slices.Equal(key, fields[table.String()]) {
			return "it does not extract the whole key of " + table.String()
		}
	}
	return ""
}
