package scaffold

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
)

// Entry is the outbox entry for a table.
type Entry struct {
	// Passed, if not empty, is why the table is not taken for an outbox.
	Passed string

	pattern string // if not empty, the entry is for all its tables, and table stands for them
	table   *Table
	roles   map[string]string // columns or paths
	keys    map[string]string // YAML
	notes   []string
	sample  []string
	doubts  []string // about columns that could be the mark or the partition

	mustKeep bool // others read its rows
}

// Table returns schema.table, or the pattern.
func (e *Entry) Table() string { return cmp.Or(e.pattern, e.table.String()) }

// Lines returns the entry's keys other than table, one per line.
func (e *Entry) Lines() (lines []string) {
	var columns []string
	for _, r := range roles {
		if c := e.roles[r.name]; c != "" {
			columns = append(columns, r.name+": "+scalar(c))
		}
	}
	if len(columns) > 0 {
		lines = append(lines, "columns: {"+strings.Join(columns, ", ")+"}")
	}
	for _, key := range slices.Sorted(maps.Keys(e.keys)) {
		if value := e.keys[key]; value != "" {
			lines = append(lines, key+": "+value)
		}
	}
	return lines
}

func (e *Entry) skipsRows() bool { return e.keys["snapshot"] == "none" }

// yaml returns the entry as an element of the list outbox.
func (e *Entry) yaml() string {
	var b strings.Builder
	fmt.Fprintf(&b, "  - table: %q\n", quoting.NoReferences(e.Table()))
	for _, line := range e.Lines() {
		if line == "snapshot: none" {
			line += `  # existing rows may have been published already; write "all" to send them, or add published instead`
		}
		if line == "after: "+e.keys["after"] {
			line += e.afterComment()
		}
		fmt.Fprintf(&b, "    %s\n", line)
	}
	for _, line := range slices.Concat(e.notes, e.sample) {
		fmt.Fprintf(&b, "    # %s\n", quoting.Terminal(line))
	}
	return b.String()
}

// scalar returns text as YAML, without quotes if it is a simple word or a digit.
func scalar(text string) string {
	if len(text) == 1 && text >= "1" && text <= "9" {
		return text
	}
	return quoting.YAML(text)
}

// addSample describes the record that o makes of the first row that is an event. An empty table gets a row that holds
// its column names.
func (e *Entry) addSample(o *outbox.Options, env outbox.Env) {
	t := e.table
	o = new(*o)
	o.Schema, o.Table = t.Schema, t.Name // in place of a pattern
	rel := &replication.Relation{Schema: t.Schema, Name: t.Name}
	var madeUp []*string
	for _, c := range t.Columns {
		rel.Columns = append(rel.Columns, replication.Column{Name: c.Name, TypeOID: c.Type})
		madeUp = append(madeUp, c.placeholder(o))
	}
	source, err := outbox.TableSource(rel, new(format.Encoder), func(oid uint32) (*format.Type, error) {
		return format.Builtin(oid), nil
	})
	var plan *outbox.Plan
	if err == nil {
		plan, err = outbox.Compile(source, o, env)
	}
	if err != nil {
		e.sample = []string{`This entry is incomplete; "walrelay check" says why.`}
		return
	}
	e.sample = []string{"No sample record: the table has no event yet."}
	for i, values := range append(slices.Clip(t.Rows), madeUp) {
		var ev outbox.Event
		err := plan.AppendEvent(&ev, new(outbox.Scratch), tupleOf(values))
		switch {
		case err != nil && i < len(t.Rows):
			e.sample = []string{fmt.Sprintf("An existing row could not be delivered: %q", err.Error())}
			return
		case err == nil && !ev.LeftOut:
			e.sample = describe(&ev, i == len(t.Rows))
			return
		}
	}
}

// placeholder returns the value of c in a made-up row.
func (c *Column) placeholder(o *outbox.Options) *string {
	switch {
	case c.Name == o.HeadersFrom || c.Name == o.HeaderNames || c.Name == o.HeaderValues:
		return nil
	case c.is(pgtype.ByteaOID):
		return new(fmt.Sprintf(`\x%x`, strings.ToUpper(c.Name)))
	}
	return new(strings.ToUpper(c.Name))
}

func tupleOf(values []*string) replication.Tuple {
	row := make(replication.Tuple, len(values))
	for i, v := range values {
		if row[i].Kind = replication.ValueNull; v != nil {
			row[i] = replication.Value{Kind: replication.ValueText, Text: []byte(*v)}
		}
	}
	return row
}

// describe returns the lines of a sample record. The file goes into version control, so of a real row it shows only
// what identifies the event: no value of the payload, and none of the application's own headers.
func describe(ev *outbox.Event, madeUp bool) []string {
	var headers []string
	for _, h := range ev.Headers {
		header := h.Key
		if madeUp || h.Key == "id" || h.Key == "type" {
			header += "=" + string(h.Value)
		}
		headers = append(headers, header)
	}
	title, value := "Sample record, from an existing row:", fmt.Sprintf("%d bytes", len(ev.Value))
	var object map[string]json.RawMessage
	switch {
	case madeUp:
		title, value = "Sample record, with column names in place of values:", fmt.Sprintf("%.80q", ev.Value)
	case ev.NullValue:
		value = "none (a tombstone)"
	case utf8.Valid(ev.Value) && json.Unmarshal(ev.Value, &object) == nil && len(object) > 0:
		members := slices.Sorted(maps.Keys(object))
		value = fmt.Sprintf("%s of JSON, with members such as %.40q", value, members[:min(len(members), 5)])
	}
	return []string{
		title, fmt.Sprintf("  topic %q, key %.80q", ev.Topic, ev.Key), fmt.Sprintf("  headers %.80q", headers),
		"  value " + value,
	}
}
