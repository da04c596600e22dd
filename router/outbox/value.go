package outbox

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// valueForm is the encoding of an event's value.
type valueForm uint8

const (
	valueText       valueForm = iota // the payload's text
	valueBytea                       // the decoded bytes of a bytea payload
	valueJSON                        // the payload as JSON, text in quotes (json-strings)
	valueEnvelope                    // an object with the fields of the event
	valueWrapped                     // an object with the payload and further columns
	valueStructured                  // a CloudEvent
)

// member is a member of a JSON object. head is the separator, quoted name and colon. column is the source of the
// value, or -1 for null.
type member struct {
	head   string
	column int
}

// compileValue sets the fields that appendValue uses.
func (p *Plan) compileValue(o *Options) error {
	p.payload = p.fields[fieldPayload]
	embedded := o.Format == FormatEnvelope || len(o.Envelope) > 0 ||
		o.Format == FormatCloudEvents && o.CloudEvents != CloudEventsBinary
	if c := &p.source.columns[p.payload]; embedded && c.step == stepText {
		p.payload = c.from // the member's JSON, so that an object stays an object
	}
	p.jsonStrings, p.raw = o.JSONStrings, o.Raw
	p.jsonKey = o.JSONKey || o.JSONStrings && !o.EventRouter
	switch {
	case o.Format == FormatEnvelope:
		p.value = valueEnvelope
		p.envelope = p.envelopeMembers()
	case o.Format == FormatCloudEvents:
		p.compileCloudEvents(o)
	case len(o.Envelope) > 0:
		p.value = valueWrapped
		p.envelope = []member{{head: `{"payload":`, column: p.payload}}
	case o.JSONStrings:
		p.value = valueJSON
	case p.source.columns[p.payload].typeOID == pgtype.ByteaOID:
		p.value = valueBytea
	}
	for _, entry := range o.Envelope {
		name, key := p.source.alias(entry)
		if p.source.omits(name) {
			continue
		}
		c, err := p.source.jsonColumn(name)
		if err != nil {
			return fmt.Errorf("envelope: %w", err)
		}
		m := member{head: "," + string(format.QuoteName(key)), column: c}
		if slices.ContainsFunc(p.envelope, func(other member) bool {
			return strings.TrimLeft(other.head, "{,") == m.head[1:]
		}) {
			return fmt.Errorf("envelope: the value already has a member %q; write %s:NAME to rename it, or remove it",
				key, name)
		}
		p.envelope = append(p.envelope, m)
	}
	return nil
}

// envelopeMembers returns the members of `format: envelope`, in order.
func (p *Plan) envelopeMembers() []member {
	return []member{
		{`{"event_id":`, p.fields[fieldID]},
		{`,"type":`, p.fields[fieldType]},
		{`,"version":`, p.fields[fieldSchemaVersion]},
		{`,"occurred_at":`, p.fields[fieldOccurred]},
		{`,"producer":`, p.fields[fieldProducer]},
		{`,"aggregate_type":`, p.fields[fieldAggregateType]},
		{`,"aggregate_id":`, p.fields[fieldAggregateID]},
		{`,"aggregate_seq":`, p.fields[fieldSeq]},
		{`,"partition_key":`, p.fields[fieldPartitionKey]},
		{`,"correlation_id":`, p.fields[fieldCorrelationID]},
		{`,"causation_id":`, p.fields[fieldCausationID]},
		{`,"payload":`, p.payload},
	}
}

// appendValue sets ev.Value and ev.NullValue. With null-payload: tombstone, a NULL payload makes the whole value
// null, in every format.
func (p *Plan) appendValue(ev *Event, s *Scratch, row replication.Tuple) error {
	v := &row[p.payload]
	if v.Kind == replication.ValueNull && p.nullPayload != NullPayloadNull {
		ev.NullValue = true
		return nil
	}
	start := len(s.buf)
	var err error
	switch {
	case p.value == valueEnvelope || p.value == valueWrapped:
		err = p.appendObject(s, row)
	case p.value == valueStructured:
		err = p.appendCloudEvent(s, row)
	case v.Kind == replication.ValueNull:
		s.buf = append(s.buf, "null"...)
	case p.value == valueJSON:
		err = p.appendPayloadJSON(s, v)
	case p.value == valueBytea && !p.isDerived(p.payload):
		s.buf, err = p.appendBytes(s.buf, v.Text)
	default:
		s.buf = append(s.buf, v.Text...)
	}
	if err != nil {
		s.buf = s.buf[:start]
		return err
	}
	ev.Value = s.since(start)
	return nil
}

// appendObject appends the members of envelope.
func (p *Plan) appendObject(s *Scratch, row replication.Tuple) error {
	for i := range p.envelope {
		m := &p.envelope[i]
		s.buf = append(s.buf, m.head...)
		var err error
		switch {
		case m.column < 0 || row[m.column].Kind != replication.ValueText:
			s.buf = append(s.buf, "null"...)
		case m.column == p.payload && p.value == valueWrapped && p.jsonStrings:
			err = p.appendPayloadJSON(s, &row[m.column])
		default:
			err = p.appendColumn(s, row, m.column)
		}
		if err != nil {
			return err
		}
	}
	s.buf = append(s.buf, '}')
	return nil
}

// appendPayloadJSON appends a payload like Kafka Connect's JsonConverter, which treats json and jsonb as strings.
func (p *Plan) appendPayloadJSON(s *Scratch, v *replication.Value) (err error) {
	encode := p.source.columns[p.payload].json
	if oid := p.source.columns[p.payload].typeOID; oid == pgtype.JSONOID || oid == pgtype.JSONBOID {
		encode = format.AppendString
	}
	if s.buf, err = encode(s.buf, v.Text); err != nil {
		return p.encodeError(p.payload, err)
	}
	return nil
}

// appendColumn appends a column's value, which is not NULL, as JSON.
func (p *Plan) appendColumn(s *Scratch, row replication.Tuple, c int) (err error) {
	if s.buf, err = p.source.columns[c].json(s.buf, row[c].Text); err != nil {
		return p.encodeError(c, err)
	}
	return nil
}

func (p *Plan) encodeError(c int, err error) error {
	return &RowError{Reason: ReasonEncode, Detail: fmt.Sprintf("%s: %v", p.describeColumn(c), err)}
}

// appendBytes appends the bytes of a bytea payload.
func (p *Plan) appendBytes(dst, text []byte) ([]byte, error) {
	dst, err := format.AppendBytea(dst, text)
	if err != nil {
		return dst, &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"payload column %q is bytea but its text is not \\x and hexadecimal digits; "+
				"the connection must have bytea_output = hex",
			p.columnName(p.payload))}
	}
	return dst, nil
}
