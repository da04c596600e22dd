package config

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
)

// Validate checks the whole configuration and returns a *Problems, or nil. Load and Parse already validate. For a
// Config built in code, call it after FillNames.
func (c Config) Validate() error {
	p := &Problems{}
	c.validate(p, func(string) location { return location{} })
	return p.err()
}

// validator appends to the problems found by decoding. at returns the location of a value in the file.
type validator struct {
	*Problems
	table table
	at    func(path string) location
	// prefix is the value of {prefix}. reserved maps the topics that events must not use to their descriptions.
	prefix   string
	reserved map[string]string

	tables, outboxes glob.Index // source.tables, and the tables of the outbox entries
}

func (c Config) validate(p *Problems, at func(string) location) {
	v := &validator{Problems: p, table: newTable(), at: at, prefix: c.Topics.Prefix, reserved: map[string]string{
		c.Kafka.CheckpointTopic: "the checkpoint topic, which holds only the position",
		strings.ReplaceAll(c.DeadLetter.Topic, "{prefix}",
			c.Topics.Prefix): "the dead-letter topic, which holds only dead letters",
	}}
	v.tables, v.outboxes = glob.NewIndex(c.Source.Tables), c.OutboxIndex()
	v.checkSpecs("", reflect.ValueOf(c))
	v.name(c)
	v.source(c)
	v.sourceCredentials(c)
	v.mode(c)
	v.notices(c.Topics)
	v.debeziumMetadata(c)
	v.outboxEntries(c.Outbox)
	v.topics(c)
	v.kafka(c)
	v.limits(c)
	v.admin(c)
	v.accept(c.Accept)
}

// report adds a problem at path unless there is one already. The first problem of a value is the most precise, and
// later ones only follow from it.
func (v *validator) report(path, value, reason, remedy string) {
	if v.reportedWithin(path) {
		return
	}
	at := v.at(path)
	if strings.Contains(at.text, "${") && value != masked {
		value = at.text // the substituted value may be secret
	}
	v.add(Problem{Path: path, Line: at.line, Value: value, Reason: reason, Remedy: remedy})
}

// reportGlob reports the result of checkGlob, if it is not nil.
func (v *validator) reportGlob(path, value string, fault *globFault) {
	if fault != nil {
		v.report(path, value, fault.reason, fault.remedy)
	}
}

// checkSpecs validates each value against the field table: required, choices and bounds.
func (v *validator) checkSpecs(path string, val reflect.Value) {
	switch {
	case isGroup(val.Type()):
		for _, f := range fieldsOf(val) {
			v.checkSpecs(join(path, f.key), f.value)
		}
		return
	case isGroupList(val.Type()):
		for i := range val.Len() {
			v.checkSpecs(fmt.Sprintf("%s[%d]", path, i), val.Index(i))
		}
		return
	}
	s := v.table.at(path)
	switch {
	case s.required && isEmpty(val):
		v.report(path, "", "is missing", cmp.Or(s.ifMissing, "write a value"))
	case len(s.enum) > 0 && val.Kind() == reflect.String:
		v.choice(path, val.String(), s)
	case len(s.enum) > 0 && val.Kind() == reflect.Slice:
		for i := range val.Len() {
			v.choice(fmt.Sprintf("%s[%d]", path, i), val.Index(i).String(), s)
		}
	case s.min != "":
		v.bounds(path, val, s)
	}
}

// isEmpty reports whether a value is empty or only whitespace.
func isEmpty(val reflect.Value) bool {
	if d, ok := val.Interface().(DSN); ok {
		return strings.TrimSpace(d.Reveal()) == ""
	}
	return val.Kind() == reflect.Slice && val.Len() == 0 ||
		val.Kind() == reflect.String && strings.TrimSpace(val.String()) == ""
}

func (v *validator) choice(path, val string, s spec) {
	if slices.Contains(s.enum, val) || val == "" && s.omitEmpty {
		return
	}
	if slices.Contains(s.planned, val) {
		v.report(path, val, "is not supported in this version", "write "+strings.Join(s.enum, " or ")+", which works")
		return
	}
	remedy := "write " + orList(s.enum)
	if right, ok := closest(val, s.enum); ok && len(s.enum) > 1 {
		remedy = "did you mean " + right + "? The choices are " + orList(s.enum)
	}
	v.report(path, quoteEmpty(val), "is not one of the choices", remedy)
}

// bounds checks val against the bounds in s.
func (v *validator) bounds(path string, val reflect.Value, s spec) {
	low, high := s.bounds(val.Type())
	n := val.Int()
	if n >= low && n <= high {
		return
	}
	reason := fmt.Sprintf("is below %s", s.min)
	if n > high {
		reason = fmt.Sprintf("is above %s", s.max)
	}
	v.report(path, fmt.Sprint(val.Interface()), reason, fmt.Sprintf("write a value from %s to %s", s.min, s.max))
}

// maxName keeps the longest derived name, walrelay_NAME_insert, within PostgreSQL's identifier limit of 63 bytes.
const maxName = 63 - len("walrelay_") - len("_insert")

// name must be usable in slot, publication, transactional id and topic names.
func (v *validator) name(c Config) {
	if c.Name == "" || regexp.MustCompile(`^[a-z0-9][a-z0-9_-]*$`).MatchString(c.Name) && len(c.Name) <= maxName {
		return
	}
	if len(c.Name) > maxName {
		v.report("name", c.Name,
			fmt.Sprintf("is longer than %d characters, too long for the derived slot and publication names", maxName),
			"write a shorter name")
		return
	}
	right := strings.Trim(regexp.MustCompile(`[^a-z0-9_-]+`).ReplaceAllString(strings.ToLower(c.Name), "-"), "-_")
	v.report("name", c.Name,
		"must be lower-case letters, digits, - and _, beginning with a letter or digit, because slot and topics are "+
			"named after it", "write for example "+cmp.Or(right, "shop"))
}

func (v *validator) source(c Config) {
	s := c.Source
	for i, path := range []string{"source.dsn", "source.primary-dsn", "snapshot.dsn"} {
		if dsn := c.DSNs()[i]; !dsn.IsZero() {
			if reason, remedy := dsn.Check(); reason != "" {
				v.report(path, masked, reason, remedy)
			}
		}
	}
	if s.Slot != "" && !regexp.MustCompile(`^[a-z0-9_]{1,63}$`).MatchString(s.Slot) && !v.reported("name") {
		v.report("source.slot", s.Slot, "a slot's name has 1 to 63 lower-case letters, digits and _",
			"write for example "+suggestSlotName(s.Slot))
	}
	// The name of the second managed publication, with its suffix, must fit too.
	maxLen := 63
	if s.PublicationMode == PublicationManaged {
		maxLen -= len("_insert")
	}
	if len(s.Publication) > maxLen && !v.reported("name") {
		v.report("source.publication", s.Publication,
			fmt.Sprintf("is longer than %d bytes, the most that fits PostgreSQL's identifier limit", maxLen),
			"write a shorter name")
	}
	if c.Replay.RetainWAL > 0 && c.Replay.RetainTime > 0 && len(s.Slot) > 63-len("_anchor") && !v.reported("name") {
		v.report("source.slot", s.Slot,
			"is longer than 56 bytes, so PostgreSQL's identifier limit is exceeded by the anchor slot "+s.Slot+
				"_anchor", "write a shorter name, or replay: {retain-wal: 0}")
	}
	const nothing = "so that nothing is captured"
	v.contextPrefix(c)
	if !slices.Contains(s.Tables, "!*.*") || len(s.Messages)+len(c.Outbox) == 0 { // otherwise it is meant
		v.globs("source.tables", s.Tables, true, nothing, `"*.*"`)
	}
	v.globs("source.messages", s.Messages, false, nothing, `"*"`)
	v.globs("snapshot.exclude", c.Snapshot.Exclude, true, "so that nothing is left out", `"*.*"`)
	if len(s.Tables) == 0 && len(s.Messages) == 0 && len(c.Outbox) == 0 {
		v.report("source.tables", "[]", "nothing is captured: no tables, no messages and no outbox",
			`write for example ["public.*"]`)
	}
	for _, t := range slices.Sorted(maps.Keys(s.Keys)) {
		v.keyColumns(join("source.keys", t), t, s.Keys[t])
	}
	v.tableRules(c)
	v.distinct("source.skip", s.Skip, "operation")
	v.toastMarker("source.toast", s.TOAST, c.Format)
}

// rows validates an entry of source.rows. PostgreSQL checks the conditions themselves.
func (v *validator) rows(c Config, path, table string) {
	if c.Source.PublicationMode == PublicationExisting {
		v.report(path, "", "needs source.publication-mode: managed",
			"remove it, and add the WHERE clause to your publication; walrelay follows that")
	} else if strings.TrimSpace(c.Source.Rows[table]) == "" {
		v.report(path, `""`, "is empty", `write a SQL condition, such as "status <> 'draft'"`)
	}
}

// suggestSlotName returns a valid slot name similar to s.
func suggestSlotName(s string) string {
	s = regexp.MustCompile(`[^a-z0-9_]+`).ReplaceAllString(strings.ToLower(s), "_")
	return s[:min(len(s), 63)]
}

// globs validates patterns. effect and all are used in the message for a list that has only exclusions: its
// consequence, and the pattern to add.
func (v *validator) globs(path string, globs []string, tables bool, effect, all string) {
	positive := false
	for i, g := range globs {
		positive = positive || !strings.HasPrefix(g, "!")
		v.reportGlob(fmt.Sprintf("%s[%d]", path, i), quoteEmpty(g), checkGlob(g, tables))
	}
	if len(globs) > 0 && !positive {
		v.report(path, "["+strings.Join(globs, ", ")+"]", "has only excluding patterns, "+effect,
			"add an including pattern, such as "+all)
	}
}

func (v *validator) keyColumns(path, name string, columns []string) {
	v.tableEntry(path, name)
	if len(columns) == 0 {
		v.report(path, "[]", "has no columns", "write for example [event_id]")
	}
	v.distinct(path, columns, "column")
}

// tableName checks the name of one table, written schema.table.
func (v *validator) tableName(path, name string) {
	schema, table, ok := strings.Cut(name, ".")
	switch {
	case !ok || schema == "" || table == "":
		v.report(path, name, "is not of the form schema.table", "write for example public."+strings.Trim(name, "."))
	case strings.ContainsAny(name, `*?"`) || strings.HasPrefix(name, "!"):
		v.report(path, name, "must name one table, without patterns or SQL quotes",
			"write schema.table as the catalog spells it")
	}
}

// distinct reports empty and repeated elements of a list.
func (v *validator) distinct(path string, list []string, what string) {
	seen := make(map[string]bool, len(list))
	for i, s := range list {
		if s == "" {
			v.report(fmt.Sprintf("%s[%d]", path, i), `""`, "is empty", "write the "+what+"'s name")
		} else if seen[s] {
			v.report(fmt.Sprintf("%s[%d]", path, i), s, "is in the list already", "keep one of the two")
		}
		seen[s] = true
	}
}

// format validates the combination of format options.
func (v *validator) format(f Format) {
	if f.Debezium.Placeholder == "" {
		v.report("format.debezium.unavailable-value-placeholder", `""`,
			"is empty, so it cannot be distinguished from an empty string",
			"write for example __debezium_unavailable_value")
	}
	v.toastMarker("format.toast", f.TOAST, f)
	if !f.Envelope && f.Deletes == DeletesTombstone && !f.Tombstones {
		v.report("format.tombstones", "false", "would drop deletes, because envelope is false and deletes is tombstone",
			"write tombstones: true, or deletes: field")
	}
	if f.Envelope && f.Deletes != DeletesTombstone {
		v.report("format.deletes", f.Deletes,
			"requires envelope: false; with an envelope, the op field identifies deletes",
			"remove it, or write envelope: false")
	}
}

func (v *validator) toastMarker(path, toast string, f Format) {
	if f.Types == TypesDebezium && toast == TOASTMarker {
		v.report(path, toast,
			"cannot be combined with types debezium, which has a placeholder for each type",
			"remove it; to change the placeholder, set format.debezium.unavailable-value-placeholder")
	}
}

// limits validates the batch limits against the Kafka transaction timeout.
func (v *validator) limits(c Config) {
	// Filling a batch may take half of the timeout. The rest is needed to send and commit it.
	delay, timeout := c.Batch.MaxDelay, c.Kafka.TransactionTimeout
	if delay > timeout/2 && !v.reported("kafka.transaction-timeout") {
		v.report("batch.max-delay", delay.String(),
			fmt.Sprintf("is more than half of kafka.transaction-timeout (%s), so that the broker would abort "+
				"transactions before they are sent", timeout),
			"write a shorter delay, such as 5ms, or a longer timeout")
	}
}

func (v *validator) admin(c Config) {
	if c.Admin.Listen == "" {
		return
	}
	if reason := hostPortProblem(c.Admin.Listen, 0); reason != "" {
		v.report("admin.listen", c.Admin.Listen, reason,
			`write host:port, such as 127.0.0.1:8642, or "" to turn it off`)
	}
}

// hostPortProblem returns why s is not a valid host:port, or "". lowest is the minimum port. If it is 0, the system
// may choose the port and the host may be empty.
func hostPortProblem(s string, lowest int) string {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		return "is not of the form host:port"
	}
	n, err := strconv.Atoi(port)
	switch {
	case err != nil || n < lowest || n > 65535:
		return fmt.Sprintf("its port is not a number from %d to 65535", lowest)
	case host == "" && lowest > 0 || strings.ContainsAny(host, "/@ "):
		return "its host is not a valid host name or address"
	}
	return ""
}

// orList formats list as "a, b or c".
func orList(list []string) string {
	if len(list) < 2 {
		return strings.Join(list, "")
	}
	return strings.Join(list[:len(list)-1], ", ") + " or " + list[len(list)-1]
}

// quoteEmpty makes an empty string visible in a message.
func quoteEmpty(s string) string { return cmp.Or(s, `""`) }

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

// notices validates the topics that describe the stream, and reserves them.
func (v *validator) notices(t Topics) {
	expand := func(template string) string { return strings.ReplaceAll(template, "{prefix}", t.Prefix) }
	for _, f := range [][2]string{
		{"schema-changes", t.SchemaChanges}, {"transactions", t.Transactions}, {"heartbeat", t.Heartbeat},
	} {
		path, template, topic := "topics."+f[0], f[1], expand(f[1])
		if template == "" {
			continue
		}
		another := "write another name, such as {prefix}." + f[0]
		if reason, remedy := fixedTemplate(template, "prefix"); reason != "" {
			v.report(path, template, reason, remedy)
		} else if reason := reservedTopic(topic, v.reserved); reason != "" {
			v.report(path, template, reason, another)
		} else if topic == expand(t.Message) || topic == expand(t.Table) {
			v.report(path, template, "is also the topic of messages or tables", another)
		}
		v.reserved[topic] = "the topic of " + path
	}
}
