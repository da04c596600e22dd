package outbox

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/replication"
)

// This file applies the stored mapping of a table; see package bindings.

// byName returns the index of the table column that has a name in these rows, or -1.
func (s *Source) byName(name string) int {
	return slices.IndexFunc(s.columns, func(c eventColumn) bool { return c.name == name && c.step == stepNone })
}

// recognised is extras.Mapping.Recognised.
func (s *Source) recognised(name string) (index int, known bool) {
	if s.Mapping == nil {
		index = s.byName(name)
		return index, index >= 0
	}
	return s.Mapping.Recognised(name)
}

// named returns the index of the table column that a name in the entry means, or -1.
func (s *Source) named(name string) int {
	if s.Mapping == nil {
		return s.byName(name)
	}
	index, _ := s.Mapping.Named(name)
	s.watchNamesake(name, index)
	return index
}

// omits reports whether the rows lack the column of a header or of a member, which events can do without. While the
// mapping is new, such a name counts as a mistake.
func (s *Source) omits(name string) bool {
	if s.Mapping == nil || !s.Mapping.Established() {
		return false
	}
	if s.isPath(name) {
		name, _, _ = strings.Cut(name, arrow)
	}
	if s.named(name) >= 0 {
		return false
	}
	s.Mapping.Note(fmt.Sprintf("its entry names column %q, which does not exist, so events are sent without it; "+
		"add the column, or correct the entry", name))
	return true
}

// namesake is a column that has taken the name of one that events use:
//
//	ALTER TABLE outbox RENAME payload TO old; ALTER TABLE outbox ADD payload jsonb
type namesake struct{ used, other int }

func (s *Source) watchNamesake(name string, used int) {
	n := namesake{used, s.byName(name)}
	if n.used >= 0 && n.other >= 0 && n.other != n.used && !slices.Contains(s.namesakes, n) {
		s.namesakes = append(s.namesakes, n)
		s.Mapping.Note(s.describeNamesake(n))
		s.Mapping.NoteNamesake(s.columns[n.used].name, s.columns[n.other].name)
	}
}

func (s *Source) describeNamesake(n namesake) string {
	return fmt.Sprintf("events use column %[1]q, whose former name %[2]q now belongs to another column; to keep "+
		"using %[1]q, name it in the outbox entry; to use the other column, drop %[1]q",
		s.columns[n.used].name, s.columns[n.other].name)
}

// checkMapping rejects a row if the entry does not fit it, or if the application has filled a namesake instead.
func (p *Plan) checkMapping(ev *Event, row replication.Tuple) error {
	detail := p.misfit
	for _, n := range p.source.namesakes {
		switch used, other := row[n.used], row[n.other]; {
		case detail != "", other.Kind != replication.ValueText:
		case used.Kind == replication.ValueNull:
			detail = "the row has NULL in a renamed column: " + p.source.describeNamesake(n)
		case n.used == p.payloadColumn() && !samePayload(used.Text, other.Text): // either may be only a default
			detail = "two columns could be the payload, and they differ: " + p.source.describeNamesake(n)
		}
	}
	if detail == "" {
		return nil
	}
	if c := p.IDColumn(); c >= 0 {
		ev.ID = row[c].Text
	}
	return &RowError{Reason: ReasonMalformed, Detail: detail}
}

// payloadColumn returns the table column that has the payload, or contains it.
func (p *Plan) payloadColumn() int {
	c := p.fields[fieldPayload]
	for c >= 0 && p.isDerived(c) {
		c = p.source.columns[c].from
	}
	return c
}

// samePayload ignores the spaces and the order of members in JSON, which differ between json and jsonb.
func samePayload(a, b []byte) bool {
	decode := func(text []byte, to *any) bool {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		return json.Valid(text) && d.Decode(to) == nil
	}
	if bytes.Equal(a, b) {
		return true
	}
	var x, y any
	return decode(a, &x) && decode(b, &y) && reflect.DeepEqual(x, y)
}

// decides reports whether events need a field, or may have another topic or key without it.
func (f eventField) decides(o *Options) bool {
	defaultTopic := o.Topic == "" && o.Route.IsZero()
	switch f {
	case fieldID, fieldPayload:
		return true
	case fieldAggregateType:
		return defaultTopic
	case fieldType:
		return o.Format == FormatCloudEvents || defaultTopic
	case fieldAggregateID, fieldPartitionKey:
		return o.Key == ""
	}
	return false
}

// requireLost reports the recognised columns that are gone, although they have chosen the topic or the key.
// requireFields reports those without which there is no event at all.
func requireLost(lost map[eventField]string, o *Options) (problems []error) {
	for _, f := range []eventField{fieldAggregateType, fieldAggregateID, fieldPartitionKey} {
		setting := "key"
		if f == fieldAggregateType {
			setting = "topic"
		}
		if lost[f] != "" && f.decides(o) {
			problems = append(problems, fmt.Errorf("column %q has chosen the %[2]s of events, and is dropped or not "+
				"published; set %[2]s in the outbox entry, or map %[3]s under columns", lost[f], setting, f.rule().name))
		}
	}
	return problems
}

// shadow lets the columns take the place of the fields and constants with their names. A later column does not.
func (p *Plan) shadow(s *templateScope, names []string) {
	for _, name := range names {
		c, known := p.source.recognised(name)
		isMapped := slices.ContainsFunc(fieldRules[:], func(r fieldRule) bool {
			return p.configured[r.name] != "" && slices.Contains([]string{r.name, r.alias}, name)
		})
		switch {
		case c >= 0:
			s.columns[name] = c
		case known && !isMapped: // the template must not change its meaning because the column is dropped
			delete(s.columns, name)
			delete(s.parts, name)
			delete(s.constants, name)
		}
	}
}
