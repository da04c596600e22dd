package router

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/router/schema"
)

// RowForm encodes the rows of one table as in their records, for comparing topics with tables. Registry formats
// appear as the JSON that they decode to. It is not safe for concurrent use.
type RowForm struct {
	r       *Router
	p       *tablePlan
	row     *subject
	event   outbox.Event
	scratch outbox.Scratch
	encoder schema.Encoder
	trimmed []string
	unfit   bool
}

// RowForm returns the RowForm for rel.
func (r *Router) RowForm(rel *replication.Relation) (*RowForm, error) {
	p, err := r.newPlan(&replication.Change{Relation: rel})
	if err != nil {
		return nil, err
	}
	p.keyHead = nil // the key's schema is irrelevant for comparing rows
	r.enc.Written = r.written(&replication.Change{})
	return &RowForm{r: r, p: p, row: r.wire.newSubject("", valueSide, p.rowType)}, nil
}

// Topic returns the table's topic. It is empty for an outbox whose topic depends on the row.
func (f *RowForm) Topic() string {
	if p := f.p.outbox; p != nil {
		return p.FixedTopic()
	}
	return f.p.topicName
}

// NeedsLimit reports whether a row has a value that should not be encoded before SetLimit is called.
func (f *RowForm) NeedsLimit(row replication.Tuple) bool {
	return f.p.topic == nil && slices.ContainsFunc(row, func(v replication.Value) bool { return len(v.Text) > largeValue })
}

// SetLimit sets the topic's max.message.bytes. A value that is far too large for it is then treated like a cut one.
func (f *RowForm) SetLimit(maxMessageBytes int32) {
	f.p.topic = &Topic{Name: f.p.topicName, MaxMessageBytes: maxMessageBytes}
}

// Keyed reports whether the table's records have a key.
func (f *RowForm) Keyed() bool { return f.p.key != nil }

// AppendKey appends the record key of a complete row, without a schema.
func (f *RowForm) AppendKey(dst []byte, row replication.Tuple) ([]byte, error) {
	out, err := f.p.appendKey(dst, row, nil)
	if err != nil || f.p.keySubject == nil {
		return out, err
	}
	return f.appendDecoded(dst, f.p.keySubject, out[len(dst):])
}

// AppendRow appends a row as it appears in its records.
func (f *RowForm) AppendRow(dst []byte, row replication.Tuple) ([]byte, error) {
	f.trimmed, f.unfit = f.trimmed[:0], false
	if f.r.o.Trim && f.Keyed() {
		for i := range row {
			if f.p.isUnsendable(i, row[i].Text) && f.p.columns[i].showsValue() {
				row, f.trimmed = without(row, []int{i}), append(f.trimmed, f.p.rel.Columns[i].Name)
			}
		}
	}
	out, err := f.p.appendRow(dst, row, nil, false)
	if err != nil || f.row == nil {
		return out, err
	}
	if out, err = f.appendDecoded(dst, f.row, out[len(dst):]); err != nil {
		return out, err
	}
	value, marked := f.MarkUnfit(out[len(dst):], f.encoder.Overflow())
	f.unfit = marked || f.p.hasSpecialDecimal(row, nil)
	if marked {
		out = append(out[:len(dst)], value...)
	}
	return out, nil
}

// Trimmed returns the columns whose values the last AppendRow has left out, because no record can have them.
func (f *RowForm) Trimmed() []string { return f.trimmed }

func (f *RowForm) appendDecoded(dst []byte, s *subject, value []byte) ([]byte, error) {
	dst, err := s.codec().AppendRoundTrip(dst, &f.encoder, value)
	return dst, encodeError(err)
}

// Registered reports whether the keys and the values of the records are in a registry format. It may be called
// concurrently with other methods.
func (f *RowForm) Registered() (key, value bool) {
	key, value = f.r.wire.Key.Registered(), f.r.wire.Value.Registered()
	if p := f.p.outbox; p != nil {
		return key && f.r.eventType(p, keySide) != nil, value && f.r.eventType(p, valueSide) != nil
	}
	return key, value
}

// KeyConverter returns a function that converts a JSON key to the form of AppendKey. A key with other columns stays as
// it is. The function shares no state with f.
func (f *RowForm) KeyConverter() func(key []byte) []byte {
	s, encoder := f.r.wire.newSubject("", keySide, f.p.keyType), new(schema.Encoder)
	return func(key []byte) []byte {
		if s != nil {
			if decoded, err := s.codec().AppendRoundTrip(nil, encoder, key); err == nil {
				return decoded
			}
		}
		return key
	}
}

// Unavailable returns the placeholders for unchanged TOAST values, by JSON-quoted column name. Columns that would
// be omitted have no entry.
func (f *RowForm) Unavailable() (map[string][]byte, error) {
	unchanged := replication.Tuple{{Kind: replication.ValueUnchanged}}
	row, err := f.AppendRow(nil, slices.Repeat(unchanged, len(f.p.columns)))
	if err != nil {
		return nil, err
	}
	var columns map[string]json.RawMessage
	err = json.Unmarshal(row, &columns)
	marks := map[string][]byte{}
	for name, mark := range columns {
		marks[string(bytes.TrimSuffix(format.QuoteName(name), []byte(":")))] = mark
	}
	return marks, err
}

// Ignored returns the JSON-quoted names of the columns whose changes alone produce no record. Their values in the topic
// may be out of date.
func (f *RowForm) Ignored() (names []string) {
	for i, c := range f.p.columns {
		if !c.excluded && f.p.ignores(i) {
			names = append(names, string(bytes.TrimSuffix(c.name, []byte(":"))))
		}
	}
	return names
}

// Event is the event that an outbox row becomes.
type Event struct {
	Topic string
	ID    []byte
	Key   []byte
	Value []byte // nil for a tombstone
	// LeftOut is true if the row is no event, because of outbox.Options.Where.
	LeftOut bool
}

// Event returns a row's event, which is valid until the next call. A *RouteError means that the row is not a valid
// event.
func (f *RowForm) Event(row replication.Tuple) (Event, error) {
	f.scratch.Reset()
	row, err := f.p.redactRow(row)
	if err != nil {
		return Event{}, err
	}
	if err := f.p.outbox.AppendEvent(&f.event, &f.scratch, row); err != nil {
		return Event{}, asRouteError(err)
	}
	if f.event.LeftOut {
		return Event{LeftOut: true}, nil
	}
	e := Event{Topic: f.event.Topic, ID: f.event.ID, Key: f.event.Key, Value: f.event.Value}
	if e.Key, err = f.decodedEvent(keySide, e.Key); err == nil {
		e.Value, err = f.decodedEvent(valueSide, e.Value)
	}
	return e, err
}

func (f *RowForm) decodedEvent(s side, data []byte) ([]byte, error) {
	data, sub, err := f.r.eventJSON(f.p.outbox, "", s, data)
	if err != nil || sub == nil {
		return data, err
	}
	return f.appendDecoded(nil, sub, data)
}

// IDColumn returns the column of an outbox table that holds the event's id, or "" if the id is inside a column.
func (f *RowForm) IDColumn() string { return f.p.outbox.Columns().EventID }

// Columns returns the indexes of a table's key columns, and the names of the columns that its records have in full:
// neither masked, nor with hidden fields.
func (f *RowForm) Columns() (key []int, unhidden []string) {
	for i, c := range f.p.columns {
		if !c.excluded && c.mask == nil && c.redacted == nil {
			unhidden = append(unhidden, f.p.rel.Columns[i].Name)
		}
	}
	return f.p.key, unhidden
}
