package router

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// Encoding selects the formats of keys and values. The zero value is JSON for both. Other formats are converted from
// the JSON in place, so a record has the same content in all of them. Dead letters are always JSON.
type Encoding struct {
	Key, Value schema.Format
	Registry   Registry // nil unless one of the formats needs it
	Subject    string   // topic (the default), record or topic-record
	DryRun     bool     // register nothing; all schema ids are 0

	// Connect selects records that Kafka Connect's converters can read. JSON Schema then has json columns as strings,
	// and a truncate that its table's schemas cannot describe is not sent.
	Connect bool
	// ConnectAuto means that Connect is not the user's choice. Then it affects no outbox event, and json columns keep
	// the form that they have in their subject.
	ConnectAuto bool
}

// Registry is a schema registry. Its errors wrap schema.ErrIncompatible or schema.ErrUnavailable.
type Registry interface {
	// Register returns the version that c must use. It is called for the first record of a plan.
	Register(subject string, c *schema.Codec) (schema.Version, error)
	// Check is a dry run of Register.
	Check(subject string, c *schema.Codec) error
}

// side is a record's key or value.
type side string

const (
	keySide   side = "key"
	valueSide side = "value"
)

func (e Encoding) format(s side) schema.Format {
	if s == keySide {
		return e.Key
	}
	return e.Value
}

// subject is the schema of one side of a topic's records. A nil subject leaves them as they are.
type subject struct {
	name       string
	codec      func() *schema.Codec // builds it once; many subjects never get a record
	registered bool
	direct     *avroPlan // nil if every value is converted from JSON
	wider      *subject  // for the keys that codec rejects; nil until needed
}

// newSubject returns nil if the side does not use the registry. Without a topic, the record's name is the subject.
// t must not be modified afterwards.
func (e Encoding) newSubject(topic string, s side, t *schema.Type) *subject {
	if !e.format(s).Registered() || t == nil {
		return nil
	}
	codec := sync.OnceValue(func() *schema.Codec {
		c := schema.NewCodec(e.format(s), t, s == keySide)
		c.SetJSONForm(e.Connect, e.ConnectAuto)
		return c
	})
	switch {
	case t.Kind != "struct": // it has no name
	case e.Subject == "record" || topic == "":
		return &subject{name: codec().Name(), codec: codec}
	case e.Subject == "topic-record":
		return &subject{name: topic + "-" + codec().Name(), codec: codec}
	}
	return &subject{name: topic + "-" + string(s), codec: codec}
}

// converter holds the state for registry formats.
type converter struct {
	Encoding
	encoder  schema.Encoder
	overflow []byte                 // of the last conversion
	subjects map[subjectID]*subject // of the records that are not rows
	quoted   []byte
}

// subjectID identifies a subject. source is an *outbox.Plan, or the *schema.Type of a fixed record.
type subjectID struct {
	source any
	topic  string
	side   side
}

// maxSubjects limits converter.subjects, because event topics come from row data.
const maxSubjects = 8192

func (v *converter) remember(id subjectID, t *schema.Type) *subject {
	if v.subjects == nil || len(v.subjects) >= maxSubjects {
		v.subjects = map[subjectID]*subject{}
	}
	e := v.Encoding
	e.Connect = e.Connect && !e.ConnectAuto // the form of an event is the application's contract
	v.subjects[id] = e.newSubject(id.topic, id.side, t)
	return v.subjects[id]
}

// convert replaces the JSON at the end of the arena, which starts at the offset at.
func (v *converter) convert(b *Batch, at int, s *subject) (span, error) {
	if s == nil {
		return b.spanFrom(at), nil
	}
	value := b.arena[at:]
	b.arena = b.arena[:at]
	return v.put(b, s, value)
}

// put appends a converted JSON value.
func (v *converter) put(b *Batch, s *subject, value []byte) (span, error) {
	if !s.registered && !v.DryRun {
		if err := v.register(s); err != nil {
			return nullSpan, err
		}
	}
	data, overflow, err := v.encoder.Encode(s.codec(), value)
	if err != nil && s.wider == nil {
		s.wider = &subject{name: s.name, codec: sync.OnceValue(s.codec().Wider)}
	}
	if err != nil && s.wider.codec() != nil {
		return v.put(b, s.wider, value)
	}
	if err != nil {
		return nullSpan, encodeError(err)
	}
	v.overflow = overflow
	return b.put(data), nil
}

func encodeError(err error) error {
	if err == nil {
		return nil
	}
	return &RouteError{Reason: ReasonEncode, Detail: err.Error()}
}

func (v *converter) register(s *subject) error {
	version, err := v.Registry.Register(s.name, s.codec())
	if errors.Is(err, schema.ErrIncompatible) {
		return &RouteError{Reason: ReasonIncompatible, Detail: err.Error()}
	}
	if err == nil { // an outage is no RouteError, so it never makes a dead letter
		err = s.codec().Use(version)
	}
	s.registered = err == nil
	return err
}

// addOverflow adds the header for the value that was converted last, if it needs one.
func (v *converter) addOverflow(b *Batch, rec *Record) {
	if len(v.overflow) > 0 {
		b.headers = append(b.headers, header{name: schema.OverflowHeader, value: b.put(v.overflow)})
		rec.headers.n++
	}
}

// convertFixed is convert for records whose schema never changes. t is the schema, unless the JSON includes its own.
func (v *converter) convertFixed(b *Batch, at int, topic string, s side, t *schema.Type) (span, error) {
	if v.Registry == nil {
		return b.spanFrom(at), nil
	}
	connect, value := cutSchema(b.arena[at:])
	id := subjectID{t, topic, s}
	sub, ok := v.subjects[id]
	if !ok {
		if bytes.HasPrefix(connect, []byte("{")) {
			var err error
			if t, err = schema.Parse(connect); err != nil {
				return nullSpan, err
			}
		}
		sub = v.remember(id, t)
	}
	b.arena = append(b.arena[:at], value...)
	converted, err := v.convert(b, at, sub)
	if err == nil && sub != nil && len(v.overflow) > 0 {
		err = encodeError(fmt.Errorf("a member does not fit the schema %s; report this as a bug", sub.codec().Name()))
	}
	return converted, err
}

// cutSchema splits `{"schema":…,"payload":…}`, or its start. Other JSON has no schema.
func cutSchema(text []byte) (connect, value []byte) {
	rest, ok := bytes.CutPrefix(text, []byte(`{"schema":`))
	if !ok {
		return nil, text
	}
	n := format.JSONLength(rest)
	if value, ok = bytes.CutPrefix(rest[n:], []byte(payload)); !ok {
		return nil, text
	}
	return rest[:n], bytes.TrimSuffix(value, []byte("}"))
}

// CheckSchemas asks the registry whether it would accept the schemas of a table. It registers nothing.
func (r *Router) CheckSchemas(rel *replication.Relation) error {
	if err := r.Guard(rel); err != nil {
		return err
	}
	p, err := r.newPlan(&replication.Change{Relation: rel})
	if err != nil {
		return err
	}
	if s := p.exactSubject; s != nil {
		if err = r.wire.Registry.Check(s.name, s.codec()); errors.Is(err, schema.ErrIncompatible) {
			err = nil
		} else { // only a rejection leads to the other schema
			p.valueSubject = nil
		}
	}
	subjects := []*subject{p.keySubject, p.valueSubject}
	if o := p.outbox; o != nil && o.FixedTopic() != "" {
		subjects = []*subject{r.eventSubject(o, o.FixedTopic(), keySide), r.eventSubject(o, o.FixedTopic(), valueSide)}
	}
	for _, s := range subjects {
		if s != nil {
			err = cmp.Or(err, r.wire.Registry.Check(s.name, s.codec()))
		}
	}
	return err
}
