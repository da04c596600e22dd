package migrate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/config"
)

func (t *translator) eventRouter(option string, applies func(string) bool) {
	if t.unwrapped() {
		t.unsafe(option, "it is applied, although it follows the unwrapping and Debezium may skip it")
	}
	entries, _ := t.doc["outbox"].([]mapping)
	isOutbox := func(table Table) bool {
		_, found := table.column(t.getOr(option+".table.field.event.payload", "payload"))
		return found && applies(t.tableTopic(table))
	}
	hasOutbox := slices.ContainsFunc(t.captured, isOutbox)
	t.captured = slices.DeleteFunc(t.captured, func(table Table) bool {
		if !applies(t.tableTopic(table)) {
			return false
		}
		if hasOutbox && !isOutbox(table) { // such as a heartbeat table: the router drops updates, and fails on inserts
			t.leaveOut(table)
			t.note(option, table.String()+" has no payload column, so Debezium sends nothing for it; it is left out")
			return true
		}
		t.outboxes, entries = append(t.outboxes, table), append(entries, t.outbox(option, table))
		return true
	})
	t.set("outbox", entries)
}

// leaveOut removes a table from source.tables.
func (t *translator) leaveOut(table Table) {
	globs, _ := t.at("source")["tables"].(config.Globs)
	globs = slices.DeleteFunc(globs, func(g string) bool { return g == table.glob() })
	if globs.Capture(table.Schema, table.Name) {
		globs = append(globs, "!"+table.glob())
	}
	t.set("source.tables", globs)
}

func (t *translator) outbox(option string, table Table) mapping {
	field := func(name, fallback string) string { return t.getOr(option+".table.field.event."+name, fallback) }
	id, key, payload := field("id", "id"), field("key", "aggregateid"), field("payload", "payload")
	by := t.getOr(option+".route.by.field", "aggregatetype")
	if field("timestamp", "") != "" {
		t.unsafe(option+".table.field.event.timestamp", "a record's timestamp is the time of its delivery")
	}
	if field("schema.version", "") != "" && t.converter("value") != plainJSON && t.converter("value") != rawBytes {
		t.unsafe(option+".table.field.event.schema.version", "schemas have no version")
	}
	t.ignore(option + ".table.field.event.type") // Debezium ignores it too
	t.ignore(option + ".table.op.invalid.behavior")
	e := mapping{
		"table": table.String(), "event-router": true, "snapshot": "none",
		"columns": mapping{"id": id, "aggregate_id": key, "payload": payload},
		"route": mapping{
			"by": by, "regex": t.getOr(option+".route.topic.regex", "(?<routedByValue>.*)"),
			"replacement": t.getOr(option+".route.topic.replacement", "outbox.event.${routedByValue}"),
		},
	}
	if only := t.patterns("snapshot.include.collection.list"); t.Offset.Unfinished() && t.Offset.Processed == 0 &&
		only.admits(table.String()) {
		e["snapshot"] = "all"
	}
	verify := func(name, part string, equal func(Column) bool) {
		t.verifyEventColumn(option, table, name, part, equal)
	}
	verify(by, "topic", Column.plainText)
	verify(id, "header id", func(c Column) bool { return c.plainText() || c.integer() })
	if c, found := table.column(id); found && !c.NotNull {
		t.unsafe(option, fmt.Sprintf("%s.%s may be NULL, and such an event becomes a dead letter", table, id))
	}
	verify(key, "key", t.equalAsKey)
	verify(payload, "payload", t.equalAsPayload)
	t.placeFields(option, table, e)
	t.encodeEvents(option, table, payload, e)
	return e
}

func (t *translator) placeFields(option string, table Table, e mapping) {
	placement := option + ".table.fields.additional.placement"
	headers := []string{"id"}
	for _, entry := range splitList(t.get(placement), ",") {
		f := strings.Split(entry+"::", ":")
		named := strings.TrimSuffix(f[0]+":"+f[2], ":")
		switch f[1] {
		case "header":
			name := named[strings.LastIndex(named, ":")+1:]
			if slices.Contains(headers, name) {
				t.unsafe(placement, "the header "+name+" is sent only once")
				continue
			}
			headers = append(headers, name)
			t.verifyEventColumn(option, table, f[0], "header", t.equalAsHeader)
			appendTo(e, "headers", named)
		case "envelope":
			t.verifyEventColumn(option, table, f[0], "envelope", t.equalAsJSON)
			appendTo(e, "envelope", named)
		case "partition":
			t.verifyEventColumn(option, table, f[0], "partition", Column.integer)
			e["partition"] = f[0]
		default:
			t.fail(placement, "write COLUMN:header, COLUMN:envelope or COLUMN:partition")
		}
	}
}

func (t *translator) encodeEvents(option string, table Table, payload string, e mapping) {
	key, value := t.converter("key"), t.converter("value")
	const expand, tombstone = ".table.expand.json.payload", ".route.tombstone.on.empty.payload"
	expanded, tombstones := t.enabled(option+expand, false), t.enabled(option+tombstone, false)
	if c, _ := table.column(payload); tombstones && (c.Text || !t.binaryAsBytes() && c.is("bytea")) {
		t.unsafe(option+tombstone, fmt.Sprintf("only NULL in %s.%s gives a tombstone, not blank text", table, payload))
	}
	if expanded {
		t.unsafe(option+expand, "payloads are sent as they are stored, while Debezium drops nulls and empty arrays, "+
			"and rewrites numbers")
	}
	switch {
	case key == schemaJSON || value == schemaJSON:
		t.unsafe(option, "events are sent without Connect's schemas, which changes their bytes")
	case (key == avro) != (value == avro), e["envelope"] != nil && value != plainJSON:
		t.unsafe(option, "with these converters, the keys or values of events are encoded differently")
	}
	if t.registrySubject() != "" {
		return
	}
	if key == plainJSON {
		e["json-key"] = true
	}
	if value == plainJSON && !expanded {
		e["json-strings"] = true
	}
	if value == plainJSON && !tombstones {
		e["null-payload"] = "null"
	}
}

// verifyEventColumn reports a column that gives other bytes in a part of an event.
func (t *translator) verifyEventColumn(option string, table Table, name, part string, equal func(Column) bool) {
	switch c, found := table.column(name); {
	case !found: // the checks of a start name it
	case c.Unknown || c.Converted || !equal(c):
		t.unsafe(option, fmt.Sprintf("%s.%s has the type %s, which gives other bytes in the %s", table, name, c.Type,
			part))
	case c.Default && !c.NotNull:
		t.unsafe(option, fmt.Sprintf("NULL in %s.%s stays NULL in the %s, while Debezium sends the default", table,
			name, part))
	}
}

func (t *translator) equalAsKey(c Column) bool {
	switch t.converter("key") {
	case rawBytes:
		return t.equalAsHeader(c) && !(c.is("bytea") && t.binaryAsBytes())
	case avro:
		return c.plainText()
	}
	return t.equalAsJSON(c) && !c.is("hstore") // its members have another order
}

// equalAsHeader reports whether Connect's text of a value is that of its JSON. It is not for structs, arrays and
// Connect's own logical types.
func (t *translator) equalAsHeader(c Column) bool {
	const scalars = "oid bool float4 float8 numeric money bytea date time timetz timestamp timestamptz interval " +
		"inet cidr macaddr macaddr8 ltree int4range int8range numrange tsrange tstzrange daterange"
	return t.equalAsJSON(c) && !t.logicalInConnect(c) && (c.plainText() || c.integer() || c.is(scalars))
}

func (t *translator) equalAsPayload(c Column) bool {
	if c.is("bytea") {
		return t.binaryAsBytes() && t.class("value.converter") != "StringConverter"
	}
	return c.plainText()
}

func (t *translator) binaryAsBytes() bool { return t.mode("binary.handling") == "bytes" }
