package outbox

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/router/format"
)

// eventField is a part of an event that can come from a column.
type eventField uint8

// The fields. Those that become headers are in header order.
const (
	fieldID eventField = iota
	fieldType
	fieldAggregateType
	fieldAggregateID
	fieldSeq
	fieldOccurred
	fieldSchemaVersion
	fieldCorrelationID
	fieldCausationID
	fieldTraceparent
	fieldPayload
	fieldPartitionKey
	fieldProducer
	numFields
)

// fieldColumns holds each field's column index, or -1.
type fieldColumns [numFields]int

// fieldRule defines a field's name in the configuration, its recognised columns and its header.
type fieldRule struct {
	name string // in `columns:`
	// columns lists the recognised names. The first one that the table has wins.
	columns []string
	// synonyms is set if columns are spellings of one name. A table with both is ambiguous.
	synonyms bool
	header   string // header name, if any
	// alias is an alternative name in templates.
	alias string
}

// fieldRules holds the rule of each field. Columns are in order of preference. event_id comes before id, which is
// often just a row number. occurred_at is the time of the event, and created_at only that of the row.
var fieldRules = [numFields]fieldRule{
	fieldID:   {name: "id", columns: []string{"event_id", "id"}, header: "id", alias: "event_id"},
	fieldType: {name: "type", columns: []string{"event_type", "type"}, header: "type", alias: "event_type"},
	fieldAggregateType: {
		name: "aggregate_type", columns: []string{"aggregate_type", "aggregatetype"},
		synonyms: true, header: "aggregate_type",
	},
	fieldAggregateID: {
		name: "aggregate_id", columns: []string{"aggregate_id", "aggregateid"},
		synonyms: true, header: "aggregate_id",
	},
	fieldSeq: {
		name: "seq", columns: []string{"aggregate_seq", "sequence_num", "version"},
		header: "aggregate_seq", alias: "aggregate_seq",
	},
	fieldOccurred: {
		name: "occurred", columns: []string{"occurred_at", "created_at"},
		header: "occurred_at", alias: "occurred_at",
	},
	// version applies only if another column is the sequence. Otherwise seq, which is resolved first, has claimed it.
	fieldSchemaVersion: {name: "schema_version", columns: []string{"schema_version", "version"}, header: "schema_version"},
	fieldCorrelationID: {name: "correlation_id", columns: []string{"correlation_id"}, header: "correlation_id"},
	fieldCausationID:   {name: "causation_id", columns: []string{"causation_id"}, header: "causation_id"},
	fieldTraceparent:   {name: "traceparent", columns: []string{"traceparent"}, header: "traceparent"},
	fieldPayload:       {name: "payload", columns: []string{"payload"}},
	fieldPartitionKey:  {name: "partition_key", columns: []string{"partition_key"}},
	fieldProducer:      {name: "producer", columns: []string{"producer"}},
}

func (f eventField) rule() fieldRule { return fieldRules[f] }

// mapFields finds each field's column: the configured one, or else the first recognised column that is still
// unused. A message source has a column for every field.
func mapFields(s *Source, o *Options) (fields fieldColumns, problems []error) {
	taken, lost := map[int]bool{}, map[eventField]string{}
	for f := range numFields {
		fields[f] = -1
	}
	for _, name := range slices.Sorted(maps.Keys(o.Columns)) {
		f := slices.Index(fieldNames(), name)
		c := s.named(o.Columns[name])
		switch {
		case f < 0:
			problems = append(problems, fmt.Errorf("columns: no field %q; available: %s",
				name, strings.Join(fieldNames(), ", ")))
		case s.isMessage(), s.isPath(o.Columns[name]): // see deriveFields
		case c < 0 && !eventField(f).decides(o) && s.omits(o.Columns[name]):
		case c < 0:
			problems = append(problems, fmt.Errorf("columns: %s: the table has no column %q", name, o.Columns[name]))
		default:
			fields[f] = c
			taken[c] = true
		}
	}
	if s.isMessage() {
		for f := range numFields {
			fields[f] = int(f)
		}
		return fields, problems
	}
	for f := range numFields {
		if _, configured := o.Columns[f.rule().name]; configured {
			continue
		}
		c, name, err := s.recognise(f.rule(), taken)
		if err != nil {
			problems = append(problems, err)
		}
		if c < 0 {
			lost[f] = name
			continue
		}
		fields[f], taken[c] = c, true
		s.watchNamesake(name, c)
	}
	return fields, append(problems, requireLost(lost, o)...)
}

// recognise returns the column that matches rule, or -1, and the name that has matched. No other column takes the place
// of one that is gone.
func (s *Source) recognise(rule fieldRule, taken map[int]bool) (found int, as string, err error) {
	found = -1
	for _, name := range rule.columns {
		c, ok := s.recognised(name)
		if !ok || taken[c] {
			continue
		}
		if found >= 0 {
			return found, as, fmt.Errorf("%s may be column %s; choose one under columns",
				rule.name, strings.Join(rule.columns, " or "))
		}
		found, as = c, name
		if !rule.synonyms {
			break
		}
	}
	return found, as, nil
}

// requireFields reports missing required fields and an invalid null-payload.
func (p *Plan) requireFields(o *Options) (problems []error) {
	// mapFields has already reported misconfigured fields.
	missing := func(f eventField) bool { return p.fields[f] < 0 && o.Columns[f.rule().name] == "" }
	for _, f := range []eventField{fieldID, fieldPayload} {
		if missing(f) {
			problems = append(problems, fmt.Errorf("no column is recognised as %s (%s)",
				f.rule().name, strings.Join(f.rule().columns, ", ")))
		}
	}
	switch {
	case o.Format == FormatCloudEvents && missing(fieldType):
		problems = append(problems, errors.New("no column is recognised as type (event_type, type), "+
			"which CloudEvents require"))
	case o.Topic == "" && o.Route.IsZero() && missing(fieldType) && missing(fieldAggregateType):
		problems = append(problems, errors.New("no column is recognised as type (event_type, "+
			"type) or aggregate_type (aggregate_type, aggregatetype), and there is no topic template, "+
			"so events have no topic"))
	}
	switch o.NullPayload {
	case "", NullPayloadTombstone, NullPayloadNull:
	default:
		problems = append(problems, fmt.Errorf("null-payload: %q is neither %s nor %s",
			o.NullPayload, NullPayloadTombstone, NullPayloadNull))
	}
	return problems
}

// deriveFields resolves the fields that are computed: paths, a decoded payload and a trace context.
func (p *Plan) deriveFields(o *Options) error {
	// The payload comes first, because other paths may read it after decoding.
	if err := p.derivePayload(o); err != nil {
		return err
	}
	s := &p.source
	for f := range numFields {
		name := o.Columns[f.rule().name]
		if f == fieldTraceparent && name != "" && !s.isMessage() {
			if context, ok := s.index(strings.TrimSuffix(name, arrow+"traceparent")); ok {
				p.fields[f] = s.derive(name, derivation{step: stepTrace, from: context, member: "traceparent"})
				continue
			}
		}
		if f == fieldPayload || !s.isPath(name) {
			continue
		}
		if !f.decides(o) && s.omits(name) {
			continue
		}
		c, err := s.column(name)
		switch {
		case err != nil:
			return fmt.Errorf("columns: %s: %w", f.rule().name, err)
		case s.isMessage(): // each field has its own column
			s.columns[f].derivation = s.columns[c].derivation
			continue
		case f == fieldSeq || f == fieldSchemaVersion:
			s.columns[c].json, s.columns[c].pgType = appendCount, format.Builtin(pgtype.Int8OID)
		}
		p.fields[f] = c
	}
	return nil
}

func (p *Plan) derivePayload(o *Options) (err error) {
	s, c, name := &p.source, p.fields[fieldPayload], p.memberName(fieldPayload)
	if s.isPath(name) || s.isMessage() && len(o.Decode) > 0 {
		if c, err = s.memberText(name); err != nil {
			return fmt.Errorf("columns: payload: %w", err)
		}
	}
	if s.columns[c].typeOID == pgtype.OIDOID {
		return fmt.Errorf("payload column %q has the type oid: it refers to a large object, whose content is not in "+
			"the stream; make the column bytea, text or jsonb, or emit each event from a trigger with lo_get and "+
			"pg_logical_emit_message", s.columns[c].name)
	}
	if len(o.Decode) > 0 {
		c = s.derive(s.columns[c].name, derivation{step: stepDecode, from: c})
	}
	p.fields[fieldPayload] = c
	return checkDecode(o.Decode)
}

// Columns names the columns needed to poll, mark and clean an outbox table.
type Columns struct {
	// EventID is empty if the id is not a column, but inside one.
	EventID string
	// Created is the timestamp column closest to the insertion time, if any.
	Created string
	// Seq is the integer column that numbers events within an aggregate, if any.
	Seq string
	// Key lists the candidates for the record key; the first non-NULL one is used. It is nil if the key is a
	// template, or inside a column.
	Key []string
	// Where is the SQL condition for rows that are events. It is never NULL. It is empty if all rows are events.
	Where string
}

// Columns returns the columns that readers of the table need. p must be the plan of a table.
func (p *Plan) Columns() Columns {
	c := Columns{Where: p.whereSQL()}
	if i := p.IDColumn(); i >= 0 {
		c.EventID = p.columnName(i)
	}
	// Prefer created_at. The field "occurred" may be the time of the event instead of the row.
	created, _ := p.source.recognised("created_at")
	for _, i := range []int{created, p.source.byName("created_at"), p.fields[fieldOccurred]} {
		if i >= 0 && !p.isDerived(i) && isTimestamp(format.Builtin(p.source.table.Columns[i].TypeOID)) {
			c.Created = p.columnName(i)
			break
		}
	}
	if i := p.fields[fieldSeq]; i >= 0 && isInteger(format.Builtin(p.source.columns[i].typeOID)) {
		c.Seq = p.columnName(i)
	}
	if p.key == nil && !slices.ContainsFunc(p.keyColumns, p.isDerived) {
		for _, at := range p.keyColumns {
			c.Key = append(c.Key, p.columnName(at))
		}
	}
	return c
}

// IDColumn returns the index of the event id column, or -1 if the id is inside a column.
func (p *Plan) IDColumn() int {
	if c := p.fields[fieldID]; c < 0 || p.isDerived(c) {
		return -1
	}
	return p.fields[fieldID]
}

func (p *Plan) isDerived(c int) bool { return p.source.columns[c].step != stepNone }

// Recognised returns "field=column" for each mapped field, for the startup log.
func (p *Plan) Recognised() []string {
	var out []string
	for f := range numFields {
		if c := p.fields[f]; c >= 0 {
			out = append(out, f.rule().name+"="+p.columnName(c))
		}
	}
	return out
}

// Uses returns what each column is used for, by column name.
func (p *Plan) Uses() map[string][]string {
	uses := map[string][]string{}
	add := func(c int, use string) {
		if c < 0 {
			return
		}
		if name := p.columnName(p.source.origin(c)); !slices.Contains(uses[name], use) {
			uses[name] = append(uses[name], use)
		}
	}
	for f := range numFields {
		add(p.fields[f], f.rule().name)
	}
	for use, t := range map[string]*rowTemplate{"topic": p.topic, "key": p.key} {
		if t != nil && (use == "key" || p.route == nil) {
			for _, part := range t.parts {
				add(part.column, use)
			}
		}
	}
	if p.route != nil {
		add(p.route.column, "route")
	}
	add(p.partition, "partition")
	for i := range p.headers {
		add(p.headers[i].column, "header "+p.headers[i].key)
	}
	add(p.headersFrom, "headers-from")
	if p.arrays != nil {
		add(p.arrays.names, "header-names")
		add(p.arrays.values, "header-values")
	}
	for i := range p.where {
		add(p.where[i].column, "where")
	}
	for i := range p.envelope {
		add(p.envelope[i].column, "envelope")
	}
	return uses
}

func columnsByName(s *Source) map[string]int {
	m := make(map[string]int, len(s.columns))
	for i, c := range s.columns {
		m[c.name] = i
	}
	return m
}

func fieldNames() []string {
	names := make([]string, 0, numFields)
	for f := range numFields {
		names = append(names, f.rule().name)
	}
	return names
}
func (p *Plan) columnName(i int) string { return p.source.columns[i].name }
