package scaffold

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/router"
)

// role is a key under outbox[].columns, with the test for its column's type.
type role struct {
	name string
	fits func(*Column) bool
}

// roles is in the order of the written entry. An earlier role gets a column that two could have.
var roles = []role{
	{"id", (*Column).isIdentifier}, {"type", (*Column).isText}, {"aggregate_type", (*Column).isText},
	{"aggregate_id", (*Column).isKey}, {"partition_key", (*Column).isKey},
	{"payload", func(c *Column) bool { return c.isDocument() || c.is(pgtype.OIDOID) }},
	{"seq", (*Column).isInteger}, {"occurred", (*Column).isTime}, {"schema_version", (*Column).isIdentifier},
	{"correlation_id", (*Column).isIdentifier}, {"causation_id", (*Column).isIdentifier},
	{"producer", (*Column).isText}, {"traceparent", (*Column).isDocument},
}

// recognition is the state of Recognize.
type recognition struct {
	*Entry
	taken  map[string]bool // by column
	layout layout
	topic  *Column
	mark   *Column
	rivals []string // the other columns that could be the mark
	unsure []string // the values of the mark that may or may not mean published

	markInUse bool // a row has it
}

// doubt adds what the user must decide to the file, and to the remarks.
func (r *recognition) doubt(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.doubts, r.notes = append(r.doubts, text), append(r.notes, "Check: "+text+".")
}

// Recognize returns the outbox entry for a table, or nil if nothing suggests that it is an outbox. With force it always
// returns one.
func Recognize(t *Table, force bool) *Entry {
	r := &recognition{
		Entry: &Entry{table: t, roles: map[string]string{}, keys: map[string]string{}}, taken: map[string]bool{},
	}
	if i := slices.IndexFunc(layouts, func(l layout) bool { return l.matches(t) }); i >= 0 {
		r.layout = layouts[i]
	}
	r.findRoles()
	r.findTopic()
	r.findHeaders()
	markNotes := r.findMark()
	resembles := r.judge()
	if !resembles && !force {
		return nil
	}
	maps.Copy(r.roles, r.layout.roles)
	maps.Copy(r.keys, r.layout.keys)
	if r.layout.name != "" {
		r.notes = append(r.notes, strings.TrimSpace("The layout of "+r.layout.name+". "+r.layout.note))
	}
	if _, known := r.layout.keys["published"]; !known {
		if len(r.rivals) > 0 && r.mark != nil {
			r.doubt("%q alone decides which rows are skipped as sent, and deleted by outbox clean; "+
				"if one of %q decides that, name it under published", r.mark.Name, r.rivals)
		} else if len(r.rivals) > 0 && r.keys["snapshot"] == "" {
			r.doubts = append(r.doubts, fmt.Sprintf("one of %q may show which rows are pending, and the file has "+
				"the line to write under published", r.rivals))
		} else if r.mark == nil {
			markNotes = nil // its layout sends all rows
		}
		if r.unsure != nil {
			r.doubt("rows whose %s is one of %.40q count as pending, and are sent; if such a value means sent, list it "+
				"in published under also", r.mark.Name, r.unsure)
		}
		r.notes = append(r.notes, markNotes...)
	}
	r.findPartition()
	r.advise()
	r.writeKey()
	r.mustKeep = r.layout.after == config.AfterKeep
	r.chooseAfter()
	return r.Entry
}

func (l *layout) matches(t *Table) bool {
	for name := range strings.FieldsSeq(l.columns) {
		if t.column(name) == nil {
			return false
		}
	}
	return strings.Contains(t.Name, l.inName) || l.inRow != "" && slices.ContainsFunc(t.Rows, func(row []*string) bool {
		return slices.ContainsFunc(row, func(v *string) bool { return v != nil && strings.Contains(*v, l.inRow) })
	})
}

// find returns the unused columns that have one of the names and fit, the best first.
func (r *recognition) find(names naming.Names, fits func(*Column) bool) (found []*Column) {
	for i := range r.table.Columns {
		if c := &r.table.Columns[i]; names.Has(c.Name) && !r.taken[c.Name] && fits(c) {
			found = append(found, c)
		}
	}
	slices.SortStableFunc(found, func(a, b *Column) int { return cmp.Compare(names.Rank(a.Name), names.Rank(b.Name)) })
	return found
}

func (r *recognition) first(names naming.Names, fits func(*Column) bool) *Column {
	if found := r.find(names, fits); len(found) > 0 {
		return found[0]
	}
	return nil
}

func (r *recognition) findRoles() {
	for _, role := range roles {
		found := r.find(naming.OutboxRoles[role.name], role.fits)
		switch {
		case role.name == "id": // an event without an id is a dead letter
			if i := slices.IndexFunc(found, func(c *Column) bool { return c.NotNull }); i > 0 {
				found = found[i:]
			} else if len(found) == 0 && len(r.table.Key) == 1 {
				found = []*Column{r.table.column(r.table.Key[0])}
			}
		case role.name == "seq" && r.roles["aggregate_id"] == "":
			found = nil
		case role.name == "schema_version" && len(found) == 0: // otherwise a run takes "v1" for a sequence number
			found = r.find(naming.Names{"version"}, (*Column).isText)
		}
		if len(found) > 0 {
			r.roles[role.name], r.taken[found[0].Name] = found[0].Name, true
		}
	}
}

// namesTopics reports whether the values seen in a column are valid in a topic's name.
func (r *recognition) namesTopics(c *Column) bool {
	return !slices.ContainsFunc(r.table.samples(c), func(v string) bool { return router.ValidTopicName(v) != nil })
}

// findTopic prefers a topic column, then a topic for each aggregate type, then one topic for all events. Kafka orders
// only within a topic, so the event type never chooses it.
func (r *recognition) findTopic() {
	r.topic = r.first(naming.TopicColumns, (*Column).isText)
	aggregate := r.table.column(r.roles["aggregate_type"])
	switch {
	case r.topic != nil && r.namesTopics(r.topic):
		r.keys["topic"] = scalar("{" + r.topic.Name + "}")
	case r.topic != nil:
		r.keys["route"] = lastSegment(r.topic.Name)
	case aggregate == nil || !r.namesTopics(aggregate):
		r.keys["topic"] = anyTopic
	default:
		r.keys["topic"] = scalar("outbox.event.{" + aggregate.Name + "}")
	}
}

// writeKey spells out the default key, so that a later column cannot change it. A template cannot hold every name.
func (r *recognition) writeKey() {
	column := cmp.Or(r.roles["partition_key"], r.roles["aggregate_id"], r.roles["id"])
	if column != "" && !strings.ContainsAny(column, `{|}\`) {
		r.keys["key"] = scalar("{" + column + "}")
	}
}

func (r *recognition) findHeaders() {
	isObject := func(v string) bool {
		return v == "[]" || v == "null" || strings.HasPrefix(strings.TrimSpace(v), "{") && json.Valid([]byte(v))
	}
	if c := r.first(naming.HeadersColumns, func(c *Column) bool {
		// Other text would make each row a dead letter, so text counts only if rows show what it holds.
		seen := r.table.samples(c)
		return (c.isJSON() || c.isDocument() && len(seen) > 0) &&
			!slices.ContainsFunc(seen, func(v string) bool { return !isObject(v) })
	}); c != nil {
		r.keys["headers-from"] = scalar(c.Name)
	}
	isArray := func(c *Column) bool { return c.is(pgtype.TextArrayOID, pgtype.VarcharArrayOID, pgtype.ByteaArrayOID) }
	names, values := r.first(naming.HeaderNameColumns, isArray), r.first(naming.HeaderValueColumns, isArray)
	if names != nil && values != nil {
		r.keys["header-names"], r.keys["header-values"] = scalar(names.Name), scalar(values.Name)
	}
}

// findPartition only suggests. A number may be an application's own shard, which the topic has no partition for.
func (r *recognition) findPartition() {
	for _, c := range r.table.Columns {
		switch {
		case r.taken[c.Name] || !naming.PartitionColumn.MatchString(naming.Fold(c.Name)):
		case c.isInteger():
			r.doubt("column %s is not used; if it is the Kafka partition, add partition: %s, "+
				"and give the topics enough partitions", c.Name, scalar(c.Name))
		case c.isKey():
			r.doubt("column %s is not used; if it is the record key, write key: %s",
				c.Name, scalar("{"+c.Name+"}"))
		}
	}
}

// judge reports whether the table resembles an outbox, and sets Passed if it is not taken for one. Job queues, inboxes
// and audit logs also have an id, a type and a payload, so these are not enough.
func (r *recognition) judge() (resembles bool) {
	has := func(text string, words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(naming.Fold(text), w) })
	}
	name, payload := r.table.Name, r.table.column(r.roles["payload"])
	named := has(r.table.String(), "outbox") || r.layout.name != ""
	routed := r.topic != nil || r.roles["type"] != "" || r.roles["aggregate_type"] != ""
	aboutEvents := has(name, "event", "message", "publi", "outgoing")
	certain := named || routed && has(r.roles["aggregate_id"], "aggregate", "stream") ||
		r.topic != nil && has(r.topic.Name, "topic") && r.roles["partition_key"] != "" ||
		routed && aboutEvents && r.mark != nil && has(r.mark.Name, "publish", "dispatch", "relay")
	switch {
	case r.layout.unserved != "":
		r.Passed = "it has the layout of " + r.layout.name + ": " + r.layout.unserved
	case payload == nil:
		r.Passed = "no column has a usual name and type for the payload"
	case payload.is(pgtype.OIDOID):
		r.Passed = "its payload is a large object, whose content is not in the stream; emit it from a trigger"
	case r.roles["id"] == "":
		r.Passed = "no column has a usual name for the event id"
	case has(name, "inbox", "incoming", "received", "archive", "history", "dead", "dlq", "failed"):
		r.Passed = "its name suggests that it holds received or former events"
	case r.layout.optional != "":
		r.Passed = "it has the layout of " + r.layout.name + ", and " + r.layout.optional
	case !certain:
		r.Passed = "it has no aggregate id, and is not named like an outbox"
	}
	return named || payload != nil && routed && (certain || aboutEvents)
}

// advise decides what happens to existing rows, and notes what the user should check.
func (r *recognition) advise() {
	note := func(format string, args ...any) { r.notes = append(r.notes, fmt.Sprintf(format, args...)) }
	if r.table.Unread != "" {
		r.doubt("its rows could not be read (%q), so its mark and topic rest on names alone", r.table.Unread)
	}
	// Rows that appear before the first start may be unsent events. The start asks about those.
	cannotSelect := r.table.Key == nil || r.keys["published"] == "" && r.keys["snapshot"] == ""
	if cannotSelect && len(r.table.Rows) > 0 {
		r.keys["snapshot"] = "none"
	}
	if r.roles["aggregate_id"] == "" && r.roles["partition_key"] == "" {
		note("The key is the event id, so related events are not in order. For order, set key to another " +
			"column, or to a field such as {COLUMN->orderId}.")
	}
	if c := r.table.column(r.roles["type"]); c != nil && r.keys["topic"] == anyTopic && r.namesTopics(c) {
		note("topic: %s  # a topic for each type, but one aggregate's events then lose their order",
			scalar("outbox.event.{"+c.Name+"}"))
	}
	if c := r.first(naming.DelayColumns, (*Column).isTime); c != nil && !strings.Contains(r.keys["where"], c.Name) {
		note("Events are sent at once, whatever %s says.", c.Name)
	}
	if c := r.table.column(r.roles["payload"]); c != nil && r.keys["decode"] == "" {
		for _, kind := range []struct{ start, step string }{{"\x1f\x8b", "gzip"}, {"\x78\x9c", "zlib"}} {
			compressed := func(v string) bool { return strings.HasPrefix(v, kind.start) }
			if slices.ContainsFunc(r.table.samples(c), compressed) {
				note("A payload looks compressed. If all are, decode: [%s] sends them uncompressed.", kind.step)
			}
		}
	}
}
