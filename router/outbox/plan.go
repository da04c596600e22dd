package outbox

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// Plan records which column each part of an event comes from, so that a row needs no lookup by name. It caches
// topic names and is not safe for concurrent use.
type Plan struct {
	entry  *Options
	source Source
	fields fieldColumns
	// schema and table are the configured name, which a renamed table keeps.
	schema, table string
	// configured is Options.Columns.
	configured map[string]string
	topic      *rowTemplate
	// topicWithoutAggregate is the default topic for messages that lack an aggregate type. It is nil for tables.
	topicWithoutAggregate *rowTemplate
	// key is the key template. If it is nil or produces no text, keyColumns are tried in order.
	key         *rowTemplate
	keyColumns  []int
	route       *topicRoute // replaces topic if not nil
	partition   int         // column index, or -1
	payload     int
	value       valueForm
	envelope    []member // members of the value object
	jsonStrings bool
	jsonKey     bool
	eventRouter bool
	keyJSON     format.Append // of the key column, with eventRouter
	raw         bool
	nullPayload string
	headers     []headerColumn
	headersFrom int               // column index, or -1
	traceState  int               // column index, or -1
	arrays      *headerArrays     // nil without header-names
	names       map[string]string // interned header names
	cloud       cloudEvents
	sequence    *seqWatch // nil if events have no sequence number

	// With Options.BinaryKey: one of keyColumns is a bytea; the key template is one such column.
	binaryKey, binaryTemplate bool

	misfit  string // why no row can become an event; see Source.FailRows
	doubted bool   // rows must pass checkMapping

	where   []condition
	derived *derivedRow    // nil if no column is derived
	object  *objectColumns // for messages only

	env    Env
	topics map[string]topicEntry
	last   topicEntry
}

// Env holds the connector-wide settings that a Plan needs.
type Env struct {
	Name   string // connector name
	Prefix string // {prefix} in templates
	// TopicPrefix is router.Options.TopicPrefix.
	TopicPrefix string
	// ValidTopic returns an error if events must not use a topic name.
	ValidTopic func(string) error
	// ContentType is the media type that the router converts values to, if any.
	ContentType string
	// Column returns the encoder that a column has in a table's records, and Headers are on each of those records.
	// Only Options.EventRouter uses them.
	Column  func(replication.Column, *format.Type) format.Append
	Headers []Header
}

// Compile builds the Plan for the rows of s. o must not be modified afterwards.
//
// A table's plan is valid for one *Relation only. After ALTER TABLE a new RELATION message arrives, and the plan
// must be rebuilt. An error lists what is missing, the table's columns, and a configuration that would work.
func Compile(s Source, o *Options, env Env) (*Plan, error) {
	p := &Plan{
		entry:       o,
		source:      s,
		schema:      o.Schema,
		table:       o.Table,
		env:         env,
		nullPayload: o.NullPayload,
		configured:  o.Columns,
		eventRouter: o.EventRouter,
		topics:      make(map[string]topicEntry),
	}
	p.source.columns = slices.Clone(s.columns)
	switch err := p.compile(o); {
	case err != nil && !s.FailRows:
		return nil, err
	case err != nil:
		p.misfit = "the row does not fit its outbox entry: " + strings.Join(strings.Fields(err.Error()), " ")
	case s.Mapping != nil:
		s.Mapping.Named(o.Published.Column) // this binds it
		s.Mapping.Keep()
	}
	p.doubted = p.misfit != "" || len(p.source.namesakes) > 0
	return p, nil
}

// Entry returns the options that p was compiled from.
func (p *Plan) Entry() *Options { return p.entry }

func (p *Plan) compile(o *Options) error {
	var problems []error
	p.fields, problems = mapFields(&p.source, o)
	problems = append(problems, p.requireFields(o)...)
	if len(problems) > 0 {
		return mappingError(&p.source, o, p.fields, problems)
	}
	if err := p.deriveFields(o); err != nil {
		return fmt.Errorf("%s: %w", p.source.label, err)
	}
	for _, f := range []eventField{fieldPartitionKey, fieldAggregateID, fieldID} {
		if c := p.fields[f]; c >= 0 {
			p.keyColumns = append(p.keyColumns, c)
		}
	}
	err := errors.Join(p.compileTemplates(o), p.compileRoute(o), p.compilePartition(o), p.compileValue(o),
		p.compileHeaders(o), p.compileHeaderArrays(o), p.compileWhere(o))
	if err != nil {
		return fmt.Errorf("%s: %w", p.source.label, err)
	}
	if p.eventRouter {
		p.compileEventRouter()
	}
	if p.env.TopicPrefix != "" {
		if err := p.applyTopicPrefix(o); err != nil {
			return fmt.Errorf("%s: %w", p.source.label, err)
		}
	}
	p.compileBinaryKey(o)
	p.watchSequence()
	if p.source.isMessage() {
		p.object = newObjectColumns(&p.source, o)
	}
	if n := len(p.source.columns); slices.ContainsFunc(p.source.columns, func(c eventColumn) bool {
		return c.step != stepNone
	}) {
		p.derived = &derivedRow{
			values: make(replication.Tuple, n), state: make([]derivedState, n), decoder: decoder{steps: o.Decode},
		}
	}
	return nil
}

// compileTemplates sets topic and key.
func (p *Plan) compileTemplates(o *Options) (err error) {
	scope := p.scope()
	if o.Topic == "" {
		p.defaultTopic()
	} else if p.topic, err = compileTopic(o.Topic, scope); err != nil {
		return fmt.Errorf("topic: %w", err)
	}
	if o.Key != "" {
		if p.key, err = compileRowTemplate(o.Key, scope); err != nil {
			return fmt.Errorf("key: %w", err)
		}
	}
	return nil
}

// scope returns the names that templates may use. A column shadows a field of the same name, because users write
// templates against the table.
func (p *Plan) scope() templateScope {
	s := templateScope{columns: make(map[string]int), constants: map[string]string{"prefix": p.env.Prefix}}
	var names []string
	if !p.source.isMessage() {
		s.constants["schema"], s.constants["table"] = p.schema, p.table
		names = append(names, "schema", "table")
	}
	for f := range numFields {
		r := f.rule()
		for _, name := range []string{r.name, r.alias} {
			if name != "" && p.fields[f] >= 0 {
				s.columns[name] = p.fields[f]
				names = append(names, name)
			}
		}
	}
	s.add = func(name string) (int, error) {
		if !p.source.isMessage() && !p.source.isPath(name) {
			return p.source.named(name), nil
		}
		return p.source.column(name)
	}
	if c := p.fields[fieldType]; c >= 0 {
		s.parts = map[string]columnPart{"event_name": {c, partName}, "event_version": {c, partVersion}}
		names = append(names, "event_name", "event_version")
	}
	p.shadow(&s, append(names, "prefix"))
	slices.Sort(names)
	s.describe = fmt.Sprintf("the columns %s, the fields %s, and prefix",
		strings.Join(p.source.names(), ", "), strings.Join(names, ", "))
	return s
}

// compileRoute sets route.
func (p *Plan) compileRoute(o *Options) (err error) {
	if o.Route.IsZero() {
		return nil
	}
	if p.route, err = compileRoute(o.Route); err != nil {
		return fmt.Errorf("route: %w", err)
	}
	scope := p.scope()
	c, ok := scope.columns[p.route.name]
	if part, isPart := scope.parts[p.route.name]; isPart && !ok {
		return fmt.Errorf("route: by: %s is for templates only, because it is part of %s; write by: "+
			"%s, and extract the part with the regex, as in (.+)\\.v[0-9]+",
			p.route.name, p.describeColumn(part.column), fieldType.rule().name)
	}
	if !ok {
		if c, err = scope.add(p.route.name); err != nil {
			return fmt.Errorf("route: by: %w", err)
		}
	}
	if c < 0 {
		return fmt.Errorf("route: by: no field %s; available: %s", p.route.name, scope.describe)
	}
	p.route.column = c
	return nil
}

// compilePartition sets partition.
func (p *Plan) compilePartition(o *Options) error {
	p.partition = -1
	if o.Partition == "" {
		return nil
	}
	c, err := p.source.column(o.Partition)
	if err != nil {
		return fmt.Errorf("partition: %w", err)
	}
	if slices.Contains([]uint32{pgtype.ByteaOID, pgtype.JSONOID, pgtype.JSONBOID, pgtype.TimestampOID,
		pgtype.TimestamptzOID, pgtype.UUIDOID}, p.source.columns[c].typeOID) {
		return fmt.Errorf("partition: column %q is a %s and cannot hold a partition number; use an integer column",
			o.Partition, typeName(p.source.columns[c].typeOID))
	}
	p.partition = c
	return nil
}
