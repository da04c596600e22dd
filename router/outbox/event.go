package outbox

import (
	"fmt"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// Header is one header of a record.
type Header struct {
	Key   string
	Value []byte
}

// Event is the result of routing an outbox row. Key, Value and the header values point into a Scratch.
type Event struct {
	Topic string
	ID    []byte // points into the row or the Plan, so it is valid only until the next event
	Key   []byte // nil only if all key columns are NULL
	Value []byte // nil if and only if NullValue is set
	// NullValue is true for a tombstone.
	NullValue bool
	Headers   []Header
	Partition int64 // -1: by key
	// LeftOut is true if Options.Where rejects the row. It is no event, and the other fields are not set.
	LeftOut bool
}

// Scratch is a reusable buffer for events, so that a row needs no allocation. Growing it keeps earlier events
// valid. The zero value is ready to use.
type Scratch struct {
	buf     []byte
	headers []Header
	derived *derivedRow // of the plan that was used last
}

// Reset empties the buffer and invalidates all events in it. None of them may still be in use.
func (s *Scratch) Reset() {
	s.buf = s.buf[:0]
	// Old header values would keep a previous buffer alive.
	clear(s.headers)
	s.headers = s.headers[:0]
}

// since returns the bytes written from start on. It never returns nil, which the Kafka client would send as null
// instead of empty.
func (s *Scratch) since(start int) []byte {
	if start == len(s.buf) {
		return []byte{}
	}
	return s.buf[start:len(s.buf):len(s.buf)]
}

// AppendEvent converts a row of the plan's source to the event ev. All data is copied to s, so the caller may reuse
// row.
//
// Any error is a *RowError. ev then holds partial results for the dead letter: the key and the topic name, if they
// could be built. The name may be invalid, and is truncated if it is too long.
func (p *Plan) AppendEvent(ev *Event, s *Scratch, row replication.Tuple) error {
	*ev = Event{Partition: -1}
	if err := p.checkRow(row); err != nil {
		return err
	}
	if p.doubted {
		if err := p.checkMapping(ev, row); err != nil {
			return err
		}
	}
	if s.derived != nil { // its own plan may not get another row for a long time
		s.derived.shrink()
	}
	s.derived = p.derived
	if p.derived != nil {
		p.derived.start(row)
		row = p.derived.values
	}
	if ev.LeftOut = p.leftOut(row); ev.LeftOut {
		return nil
	}
	var loadErr error
	if p.derived != nil {
		loadErr = p.loadAll()
	}
	ev.ID = row[p.fields[fieldID]].Text
	keyErr := p.appendKey(ev, s, row)
	if loadErr != nil {
		return loadErr
	}
	if row[p.fields[fieldID]].Kind != replication.ValueText {
		remedy := "make the column NOT NULL"
		if p.source.isMessage() {
			remedy = "set it in the message"
		} else if p.IDColumn() < 0 {
			remedy = "set it in the row"
		}
		return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"the event id, %s, is NULL: consumers could not detect duplicates; %s",
			p.describeColumn(p.fields[fieldID]), remedy)}
	}
	if keyErr != nil {
		return keyErr
	}
	if err := p.appendTopic(ev, s, row); err != nil {
		return err
	}
	if err := p.choosePartition(ev, row); err != nil {
		return err
	}
	if err := p.appendValue(ev, s, row); err != nil {
		return err
	}
	return p.appendHeaders(ev, s, row)
}

// checkRow rejects rows that an insert cannot produce. It runs first, so that later steps need not check.
func (p *Plan) checkRow(row replication.Tuple) error {
	if len(row) != p.source.width() {
		return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"the row has %d values but %s has %d columns; report this as a bug, with the table's definition",
			len(row), p.source.label, p.source.width())}
	}
	for i := range row {
		if row[i].Kind == replication.ValueUnchanged {
			return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
				"column %q is an unchanged TOAST value, which an inserted row cannot have; "+
					"outbox rows are read from inserts only",
				p.columnName(i))}
		}
	}
	return nil
}

// appendKey sets ev.Key to the template's text, or else to the first non-NULL key column.
func (p *Plan) appendKey(ev *Event, s *Scratch, row replication.Tuple) error {
	start := len(s.buf)
	if p.key != nil {
		s.buf, _ = p.key.appendTo(s.buf, row)
		if len(s.buf) > start {
			ev.Key = s.since(start)
			if p.binaryTemplate {
				return decodeKey(ev, s)
			}
			return p.quoteKey(ev, s, format.AppendString)
		}
	}
	if p.eventRouter {
		return p.appendColumnKey(ev, s, row)
	}
	for _, c := range p.keyColumns {
		if row[c].Kind == replication.ValueText {
			s.buf = append(s.buf, row[c].Text...)
			ev.Key = s.since(start)
			if p.binaryKey && p.source.columns[c].isHex() {
				return decodeKey(ev, s)
			}
			return p.quoteKey(ev, s, p.source.columns[c].json)
		}
	}
	return nil
}

// quoteKey encodes ev.Key as JSON for json-key and json-strings. On error the key stays, for the dead letter.
func (p *Plan) quoteKey(ev *Event, s *Scratch, json format.Append) error {
	if !p.jsonKey {
		return nil
	}
	start := len(s.buf)
	var err error
	if s.buf, err = json(s.buf, ev.Key); err != nil {
		return &RowError{Reason: ReasonEncode, Detail: fmt.Sprintf("encode key as JSON: %v", err)}
	}
	if s.buf[start] == '"' {
		s.buf = format.RespellAsJava(s.buf, start)
	}
	ev.Key = s.since(start)
	return nil
}

// choosePartition sets ev.Partition. The router checks that the partition exists.
func (p *Plan) choosePartition(ev *Event, row replication.Tuple) error {
	if p.partition < 0 || row[p.partition].Kind != replication.ValueText {
		return nil
	}
	n, ok := parseInteger(row[p.partition].Text)
	if !ok || n < 0 {
		return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"%s has the invalid partition number %s; use 0 or greater, or NULL to partition by key",
			p.describeColumn(p.partition), quoteCut(string(row[p.partition].Text)))}
	}
	ev.Partition = n
	return nil
}
