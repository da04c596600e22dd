package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
)

// outboxRoles are the roles that a column can have in an outbox row.
func outboxRoles() []string {
	return []string{
		"id", "aggregate_type", "aggregate_id", "type", "payload", "seq", "occurred", "partition_key",
		"schema_version", "correlation_id", "causation_id", "producer", "traceparent",
	}
}

func (v *validator) outboxEntries(entries []Outbox) {
	byPrefix, byTable := map[string]string{}, map[string]string{} // the path of the first entry
	for i, o := range entries {
		path := fmt.Sprintf("outbox[%d]", i)
		v.outboxSource(path, o)
		if first := byPrefix[o.Prefix]; o.Prefix != "" && first != "" {
			v.report(path+".message-prefix", o.Prefix, "is in "+first+" already", "keep one entry per prefix")
		}
		if first := byTable[o.Table]; o.Table != "" && first != "" {
			v.report(path+".table", o.Table, "is in "+first+" already", "keep one entry per table")
		}
		byPrefix[o.Prefix], byTable[o.Table] = cmp.Or(byPrefix[o.Prefix], path), cmp.Or(byTable[o.Table], path)
		v.outbox(path, o)
	}
}

// outboxSource validates the keys that say where an entry's events come from.
func (v *validator) outboxSource(path string, o Outbox) {
	switch {
	case o.Table != "" && o.Prefix != "":
		v.report(path+".message-prefix", o.Prefix, "cannot be combined with table",
			"keep one of them, or write two entries")
	case glob.IsPattern(o.Table):
		v.outboxPattern(path+".table", o.Table)
	case o.Table != "":
		v.tableName(path+".table", o.Table)
	case o.Prefix == "":
		v.report(path+".table", "", "is missing", "write for example table: public.outbox, or message-prefix: outbox")
	default:
		if o.After != AfterKeep {
			v.report(path+".after", o.After, "requires a table; a message has no row", "remove it")
		}
		if o.MarkedInserts != "" {
			v.report(path+".marked-inserts", o.MarkedInserts, "requires a table; a message has no mark", "remove it")
		}
		if o.Snapshot != "" {
			v.report(path+".snapshot", o.Snapshot, "requires a table; messages from before the start cannot be read",
				"remove it")
		}
	}
}

func (v *validator) outbox(path string, o Outbox) {
	if reason, remedy := rowTemplate(o.Topic, true); reason != "" {
		v.report(path+".topic", o.Topic, reason, remedy)
	} else if o.Topic != "" {
		v.eventTopic(path+".topic", o.Topic, strings.ReplaceAll(o.Topic, "{prefix}", v.prefix))
	}
	if reason, remedy := rowTemplate(o.Key, false); reason != "" {
		v.report(path+".key", o.Key, reason, remedy)
	}
	for _, role := range slices.Sorted(maps.Keys(o.Columns)) {
		at := join(path+".columns", role)
		if !slices.Contains(outboxRoles(), role) {
			v.report(at, o.Columns[role], "is not a role of an outbox column",
				"the roles are "+strings.Join(outboxRoles(), ", "))
		} else if o.Columns[role] == "" {
			v.report(at, `""`, "names no column", "write the column's name, or leave the role out")
		}
	}
	v.where(path+".where", o.Where)
	if (o.HeaderNames == "") != (o.HeaderValues == "") {
		v.report(path+".header-names", o.HeaderNames, "works only together with header-values",
			"write both, such as header-names: header_keys and header-values: header_values")
	}
	v.distinct(path+".headers", o.Headers, "column")
	v.distinct(path+".envelope", o.Envelope, "column")
	v.columnAliases(path+".headers", "header", o.Headers, reservedHeaders(o))
	v.columnAliases(path+".envelope", "member", o.Envelope, reservedMembers(o))
	if o.CloudEvents == CloudEventsBinary && o.Format != FormatCloudEvents {
		v.report(path+".cloudevents", o.CloudEvents, "requires format cloudevents, but the format is "+o.Format,
			"write format: cloudevents, or remove it")
	}
	if len(o.Envelope) > 0 && o.Format == FormatCloudEvents {
		v.report(path+".envelope", "",
			"cannot be combined with format cloudevents, whose members are fixed by the specification",
			"name the columns under headers, or choose the format envelope")
	}
	v.route(path+".route", o)
	v.published(path+".published", o)
}

func (v *validator) outboxPattern(path, pattern string) {
	if strings.HasPrefix(pattern, "!") {
		v.report(path, pattern, "cannot exclude tables", "write a pattern that matches only the outbox tables")
	} else {
		v.reportGlob(path, pattern, checkGlob(pattern, true))
	}
}

// published validates the mark as far as possible without the database.
func (v *validator) published(path string, o Outbox) {
	p := o.Published
	switch {
	case p.Column == "" && p.Value == "" && len(p.Also) == 0:
	case o.Prefix != "":
		v.report(path, "", "requires a table; a message has no row", "remove it")
	case p.Column == "":
		v.report(path+".column", "", "is missing", "write for example {column: status, value: SENT}")
	case p.Value == "" && len(p.Also) > 0:
		v.report(path+".value", "", "is missing, and also adds to it", "write the value that marking writes")
	default:
		v.distinct(path+".also", p.Also, "value")
	}
}

// OutboxIndex returns the names and patterns of the outbox tables.
func (c Config) OutboxIndex() glob.Index {
	index := glob.Index{}
	for _, o := range c.Outbox {
		if o.Table != "" {
			index.Add(o.Table)
		}
	}
	return index
}

// The escapes and the groups in the replacement of a route. Of a number, only the first digit must name a group.
var (
	replacedParts   = regexp.MustCompile(`\\.|\$(\{[^}]*\}|[0-9]+)`)
	groupReferences = regexp.MustCompile(`\\.|\$\{([^}]*)\}|\$([0-9])`)
)

// route validates a route as far as possible without the database.
func (v *validator) route(path string, o Outbox) {
	if o.Route.IsZero() {
		return
	}
	if o.Topic != "" {
		v.report(path, "", "cannot be combined with topic", "keep one of them")
	}
	pattern := cmp.Or(o.Route.Regex, "(.*)")
	if _, err := syntax.Parse(pattern, syntax.Perl); err != nil {
		v.report(path+".regex", o.Route.Regex, "is not a regular expression (RE2): "+err.Error(),
			`write for example "(.*)\\.v[0-9]+"; lookaround and backreferences are not supported`)
	}
	literal := replacedParts.ReplaceAllString(o.Route.Replacement, "")
	if strings.Contains(literal, "$") {
		v.report(path+".replacement", o.Route.Replacement, "has a $ that names no group",
			"write $1, or $${name} for ${name}")
	} else if reason := charProblem(literal); reason != "" {
		v.report(path+".replacement", o.Route.Replacement, reason, "write for example outbox.event.$1")
	}
	regex, err := regexp.Compile(pattern)
	if err != nil || v.reportedWithin(path+".replacement") {
		return
	}
	for _, ref := range groupReferences.FindAllStringSubmatch(o.Route.Replacement, -1) {
		name := ref[1] + ref[2]
		n, err := strconv.Atoi(name)
		if ref[0][0] == '$' && (err != nil || n > regex.NumSubexp()) && regex.SubexpIndex(name) < 0 {
			v.report(path+".replacement", o.Route.Replacement,
				fmt.Sprintf("has %s, and the regex %s has %d groups", ref[0], pattern, regex.NumSubexp()),
				"write $1, or the name of a group in the regex")
		}
	}
	if literal == o.Route.Replacement && literal != "" {
		v.eventTopic(path+".replacement", literal, literal)
	}
}

// eventTopic validates an event's topic: the whole name if it is constant, otherwise its constant prefix.
func (v *validator) eventTopic(path, text, topic string) {
	begin, _, open := strings.Cut(topic, "{")
	reason := reservedTopic(topic, v.reserved)
	if !open {
		reason = cmp.Or(topicProblem(topic), reason)
	} else if strings.HasPrefix(begin, checkpointTopics) {
		reason = reservedTopic(begin, nil)
	} else if len(begin) > maxTopicName {
		reason = fmt.Sprintf("a topic name may have at most %d characters", maxTopicName)
	}
	if reason != "" {
		v.report(path, text, reason, "write another name, such as orders.{event_type}")
	}
}

// reservedHeaders maps the headers that every event has to the columns that may still be listed for them.
func reservedHeaders(o Outbox) map[string][]string {
	id := []string{"event_id", "id"}
	if c := o.Columns["id"]; c != "" {
		id = []string{c}
	}
	taken := map[string][]string{"id": id, "position": nil, "replay": nil}
	if o.Format == FormatCloudEvents {
		taken["content-type"] = nil
	}
	return taken
}

// reservedMembers returns the built-in members of the record value.
func reservedMembers(o Outbox) map[string][]string {
	names := []string{"payload"}
	if o.Format == FormatEnvelope {
		names = []string{
			"event_id", "type", "version", "occurred_at", "producer", "aggregate_type", "aggregate_id", "aggregate_seq",
			"partition_key", "correlation_id", "causation_id", "payload",
		}
	}
	taken := map[string][]string{}
	for _, name := range names {
		taken[name] = nil
	}
	return taken
}

// columnAliases validates entries of the form column or column:name. taken holds the reserved names.
func (v *validator) columnAliases(path, what string, entries []string, taken map[string][]string) {
	seen := map[string]string{}
	for i, entry := range entries {
		at := fmt.Sprintf("%s[%d]", path, i)
		column, name, colon := strings.Cut(entry, ":")
		if !colon { // a path is named after its last part
			parts := strings.Split(strings.TrimSuffix(column, "->"), "->")
			name = parts[len(parts)-1]
		}
		columns, reserved := taken[name]
		switch {
		case column == "" || name == "":
			v.report(at, quoteEmpty(entry), "names no column, or no "+what, "write column, or column:"+what)
		case reserved && !slices.Contains(columns, column) && (colon || len(columns) == 0):
			v.report(at, entry, fmt.Sprintf("would be a second %s %s, which every event has", what, name),
				fmt.Sprintf("write %s:NAME, or leave it out", column))
		case seen[name] != "" && seen[name] != column:
			v.report(at, entry, fmt.Sprintf("produces the %s %s, and so does another column", what, name),
				fmt.Sprintf("write %s:NAME, or leave it out", column))
		}
		seen[name] = column
	}
}
