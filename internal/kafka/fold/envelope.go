package fold

import (
	"bytes"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
)

// Envelope is a parsed record value. The slices point into the value.
type Envelope struct {
	Op            byte
	Before, After []byte // objects; nil for none
	XID           checkpoint.XID
	HasXID        bool
	// The members of source that identify a table and its connector, as JSON strings.
	Schema, Table, Connector, Name, Database []byte
}

// ParseEnvelope parses a value written with format.envelope: true and either format.types. ok is false if it is not
// an envelope.
func ParseEnvelope(value []byte, schemas bool) (e Envelope, ok bool) {
	if schemas {
		value = Member(value, `"payload"`)
	}
	var source []byte
	m := Object(value)
	for name, v, more := m.Next(); more; name, v, more = m.Next() {
		switch string(name) {
		case `"op"`:
			if len(v) == len(`"c"`) && v[0] == '"' {
				e.Op = v[1]
			}
		case `"before"`:
			if !IsNull(v) {
				e.Before = v
			}
		case `"after"`:
			if !IsNull(v) {
				e.After = v
			}
		case `"source"`:
			source = v
		}
	}
	if m.Bad || e.Op == 0 || source == nil {
		return e, false
	}
	m = Object(source)
	for name, v, more := m.Next(); more; name, v, more = m.Next() {
		switch string(name) {
		case `"tx_id"`, `"txId"`:
			if n, err := strconv.ParseUint(string(v), 10, 64); err == nil {
				e.XID, e.HasXID = checkpoint.XID(n), true
			}
		case `"schema"`:
			e.Schema = v
		case `"table"`:
			e.Table = v
		case `"connector"`:
			e.Connector = v
		case `"name"`:
			e.Name = v
		case `"db"`:
			e.Database = v
		}
	}
	return e, !m.Bad && e.isComplete()
}

// isComplete reports whether the Envelope has the rows that its operation needs.
func (e *Envelope) isComplete() bool {
	switch e.Op {
	case 'c', 'u', 'r':
		return isObject(e.After)
	case 'd', 't':
		return true
	}
	return false
}

// Without an envelope, the member deleted marks the last value of a row, and truncated is the value of a truncate.
const deleted, truncated = `"__deleted"`, `{"__truncated":true}`

// ParseBare reads a value of format.envelope: false: the row itself.
func ParseBare(value []byte, schemas bool) (e Envelope, ok bool) {
	if schemas {
		value = Member(value, `"payload"`)
	}
	switch {
	case string(value) == "null": // Debezium's unwrapped delete, to which JsonConverter gives a value
		e.Op = 'd'
	case !isObject(value):
		return e, false
	case string(value) == truncated:
		e.Op = 't'
	case bytes.Contains(value, []byte(deleted)) && string(bytes.Trim(Member(value, deleted), `"`)) == "true":
		e.Op, e.Before = 'd', value
	default:
		e.Op, e.After = 'c', value
	}
	return e, true
}

func isObject(b []byte) bool { return len(b) >= 2 && b[0] == '{' && b[len(b)-1] == '}' }
