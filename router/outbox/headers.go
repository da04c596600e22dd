package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// headerColumn is a column that becomes a header.
type headerColumn struct {
	key    string
	column int
	form   timeForm
	json   format.Append // if not nil, the value is the text of this JSON, and NULL is a header too
}

// timeForm is the conversion applied to PostgreSQL's text for a header.
type timeForm uint8

const (
	formText        timeForm = iota // none
	formTimestamp                   // a T between date and time
	formTimestamptz                 // like formTimestamp, and Z for +00
)

// compileHeaders sets p.headers: first the fields in their fixed order, then the configured columns.
func (p *Plan) compileHeaders(o *Options) error {
	used := map[string]int{"position": -1, "replay": -1} // reserved for the router
	for f := range numFields {
		if key, c := f.rule().header, p.fields[f]; key != "" && c >= 0 && (f == fieldID || !p.eventRouter) {
			p.headers = append(p.headers, headerColumn{key: key, column: c, form: p.timeForm(f)})
			used[key] = c
		}
	}
	for _, entry := range o.Headers {
		name, key := p.source.alias(entry)
		if p.source.omits(name) {
			continue
		}
		c, err := p.source.column(name)
		if err != nil {
			return fmt.Errorf("headers: %w", err)
		}
		if other, ok := used[key]; ok {
			if other == c {
				continue // exact duplicate
			}
			return fmt.Errorf("headers: column %q conflicts with the existing header %q; "+
				"write %s:NAME to rename the header, or remove it", name, key, name)
		}
		h := headerColumn{key: key, column: c}
		if p.eventRouter {
			h.json = p.rowJSON(c)
		}
		p.headers = append(p.headers, h)
		used[key] = c
	}
	p.traceState = -1
	if c := p.fields[fieldTraceparent]; c >= 0 && p.source.columns[c].step == stepTrace {
		state := derivation{step: stepTrace, from: p.source.columns[c].from, member: "tracestate"}
		p.traceState = p.source.derive(state.member, state)
	}
	p.headersFrom, p.names = -1, map[string]string{}
	if o.HeadersFrom == "" || p.source.omits(o.HeadersFrom) {
		return nil
	}
	c, err := p.source.column(o.HeadersFrom)
	if err == nil && (p.source.columns[c].isHex() || !mayHoldJSON(p.source.columns[c].typeOID)) {
		c, err = p.source.document(c)
	}
	if err != nil {
		return fmt.Errorf("headers-from: %w", err)
	}
	p.headersFrom = c
	return nil
}

// timeForm returns the conversion for a field.
func (p *Plan) timeForm(f eventField) timeForm {
	if f == fieldOccurred && p.fields[f] >= 0 {
		switch p.source.columns[p.fields[f]].typeOID {
		case pgtype.TimestampOID:
			return formTimestamp
		case pgtype.TimestamptzOID:
			return formTimestamptz
		}
	}
	return formText
}

// appendHeaders sets ev.Headers from the non-NULL header columns and the headers-from object.
func (p *Plan) appendHeaders(ev *Event, s *Scratch, row replication.Tuple) error {
	first := len(s.headers)
	if p.eventRouter {
		s.headers = append(s.headers, p.env.Headers...)
	}
	for i := range p.headers {
		h := &p.headers[i]
		if h.json != nil {
			value, err := p.appendJava(s, row, h.column, h.json)
			if err != nil {
				s.headers = s.headers[:first]
				return err
			}
			s.headers = append(s.headers, Header{Key: h.key, Value: s.unquote(value)})
			continue
		}
		v := &row[h.column]
		if v.Kind != replication.ValueText {
			continue
		}
		start := len(s.buf)
		s.buf = appendTimeForm(s.buf, v.Text, h.form)
		s.headers = append(s.headers, Header{Key: h.key, Value: s.since(start)})
	}
	err := p.appendCloudHeaders(ev, s, row)
	if err == nil && p.headersFrom >= 0 && row[p.headersFrom].Kind == replication.ValueText {
		err = p.appendObjectHeaders(s, s.headers[first:], row[p.headersFrom].Text)
	}
	if err == nil && p.arrays != nil {
		err = p.appendArrayHeaders(s, s.headers[first:], row)
	}
	if err != nil {
		s.headers = s.headers[:first]
		return err
	}
	if c := p.traceState; c >= 0 && row[c].Kind == replication.ValueText &&
		!slices.ContainsFunc(s.headers[first:], func(h Header) bool { return h.Key == "tracestate" }) {
		start := len(s.buf)
		s.buf = append(s.buf, row[c].Text...)
		s.headers = append(s.headers, Header{Key: "tracestate", Value: s.since(start)})
	}
	ev.Headers = s.headers[first:len(s.headers):len(s.headers)]
	return nil
}

// errHeaderName reports a JSON member name that is not a valid header name.
var errHeaderName = errors.New("a header name is empty or not UTF-8")

// appendObjectHeaders adds a header for each member of a JSON object.
func (p *Plan) appendObjectHeaders(s *Scratch, taken []Header, object []byte) error {
	m, ok := openObject(object)
	if !ok && !isNothing(trimJSON(object)) {
		why := ""
		if !json.Valid(object) {
			why = " (" + whyNoJSON(object) + ")"
		}
		return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf(
			"%s, whose members become headers, is not a JSON object%s; use an object or NULL",
			p.describeColumn(p.headersFrom), why)}
	}
	for m.next() {
		if err := p.appendMemberHeader(s, taken, p.headersFrom, m.name, m.value); err != nil {
			return err
		}
	}
	return nil
}

// appendMemberHeader adds a header from the JSON of its name and value, which are in column c. A string is unquoted,
// and other values stay JSON. It skips null, reserved names and those that are taken. Consumers read only one of two
// duplicates, and the column's value must win.
func (p *Plan) appendMemberHeader(s *Scratch, taken []Header, c int, quotedName, value []byte) error {
	start := len(s.buf)
	s.buf = format.AppendJSONText(s.buf, quotedName)
	name := s.buf[start:]
	s.buf = s.buf[:start]
	if value[0] == 'n' || string(name) == "position" || string(name) == "replay" ||
		slices.ContainsFunc(taken, func(h Header) bool { return h.Key == string(name) }) {
		return nil
	}
	key, err := p.headerName(name)
	if err != nil {
		return &RowError{Reason: ReasonMalformed, Detail: fmt.Sprintf("%s: %v", p.describeColumn(c), err)}
	}
	s.buf = format.AppendJSONText(s.buf, value)
	s.headers = append(s.headers, Header{Key: key, Value: s.since(start)})
	return nil
}

// headerName interns a header name. The cache has the same limits as the topic cache.
func (p *Plan) headerName(name []byte) (string, error) {
	if known, ok := p.names[string(name)]; ok {
		return known, nil
	}
	if len(name) == 0 || !utf8.Valid(name) {
		return "", errHeaderName
	}
	made := string(name)
	if len(p.names) >= maxCachedTopics {
		clear(p.names)
	}
	if len(made) <= maxTopicLength {
		p.names[made] = made
	}
	return made, nil
}

// appendTimeForm appends text, converted according to form.
func appendTimeForm(dst, text []byte, form timeForm) []byte {
	if form == formText {
		return append(dst, text...)
	}
	return appendPlainTime(dst, text, form)
}

// appendPlainTime converts PostgreSQL's ISO timestamp text as `types: plain` does: T between date and time, and Z
// for UTC. "infinity" and the suffix " BC" are kept.
func appendPlainTime(dst, text []byte, form timeForm) []byte {
	if ad, ok := bytes.CutSuffix(text, []byte(" BC")); ok {
		return append(appendPlainTime(dst, ad, form), " BC"...)
	}
	date, clock, ok := bytes.Cut(text, []byte{' '})
	if !ok || bytes.IndexByte(clock, ' ') >= 0 {
		return append(dst, text...)
	}
	dst = append(append(dst, date...), 'T')
	if form == formTimestamptz {
		if utc, ok := bytes.CutSuffix(clock, []byte("+00")); ok {
			return append(append(dst, utc...), 'Z')
		}
	}
	return append(dst, clock...)
}
