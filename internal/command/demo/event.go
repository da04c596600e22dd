package demo

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// eventTopicPrefix starts the topics of outbox events; all other topics of the
// demo carry table changes.
const eventTopicPrefix = "outbox.event."

// Kind distinguishes table changes from outbox events.
type Kind uint8

// The kinds of records.
const (
	KindTable Kind = iota + 1 // a row change, or the tombstone after a delete
	KindEvent                 // an outbox row as an event
)

// Event is a Kafka record, parsed for printing and checking.
type Event struct {
	Kind      Kind
	Topic     string
	Partition int32
	Key       string // the raw key; a JSON object for a table change
	// Op is a table change's c, u, d, t, r or m; empty for an event and a tombstone.
	Op        string
	Type      string // an event's type, from its header
	ID        string // an event's id, from its header
	Table     string // schema.table; empty for an event and a tombstone
	XID       uint64 // the source transaction; 0 if the record has none
	Tombstone bool
	Before    []Field // columns in table order; nil if absent
	After     []Field
	Payload   []byte // an event's value
	// Position is the header of that name, and CommitLSN its first part.
	Position  string
	CommitLSN checkpoint.LSN
	// Committed is the commit time of the source transaction, in whole milliseconds. It is zero if the record has
	// none (events, tombstones).
	Committed time.Time
	Arrived   time.Time
}

// Field is one column of a row image. Value is JSON.
type Field struct {
	Name  string
	Value json.RawMessage
}

// row is a row image. Unlike a map, it preserves the column order.
type row []Field

// UnmarshalJSON reads a JSON object or null.
func (r *row) UnmarshalJSON(data []byte) error {
	*r = nil
	if bytes.Equal(data, []byte("null")) {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return fmt.Errorf("read row image: want a JSON object, have %.40q", data)
	}
	for dec.More() {
		name, err := dec.Token()
		if err != nil {
			return fmt.Errorf("read row image: %w", err)
		}
		var v json.RawMessage
		if err := dec.Decode(&v); err != nil {
			return fmt.Errorf("read column %v: %w", name, err)
		}
		*r = append(*r, Field{Name: fmt.Sprint(name), Value: v})
	}
	return nil
}

// change is the part of a table record's value that the demo uses.
type change struct {
	Before row    `json:"before"`
	After  row    `json:"after"`
	Op     string `json:"op"`
	TsMs   int64  `json:"ts_ms"`
	Source struct {
		Schema string `json:"schema"`
		Table  string `json:"table"`
		TxID   uint64 `json:"tx_id"`
	} `json:"source"`
}

// ParseRecord parses a record of the connector. Records from other producers cannot be checked and yield an error.
func ParseRecord(r *kgo.Record, arrived time.Time) (Event, error) {
	e := Event{
		Kind: KindTable, Topic: r.Topic, Partition: r.Partition,
		Key: string(r.Key), Arrived: arrived, Tombstone: r.Value == nil,
	}
	for _, h := range r.Headers {
		switch h.Key {
		case "position":
			e.Position = string(h.Value)
		case "id":
			e.ID = string(h.Value)
		case "type":
			e.Type = string(h.Value)
		}
	}
	var err error
	if e.CommitLSN, _, _, err = checkpoint.ParseHeader(e.Position); err != nil {
		return e, fmt.Errorf("read record %s/%d@%d: %w", r.Topic, r.Partition, r.Offset, err)
	}
	if strings.HasPrefix(r.Topic, eventTopicPrefix) {
		e.Kind, e.Payload = KindEvent, r.Value
		return e, nil
	}
	if e.Tombstone {
		return e, nil
	}
	var c change
	if err := json.Unmarshal(r.Value, &c); err != nil {
		return e, fmt.Errorf("read record %s/%d@%d: %w", r.Topic, r.Partition, r.Offset, err)
	}
	e.Op, e.Before, e.After, e.XID = c.Op, c.Before, c.After, c.Source.TxID
	e.Table = c.Source.Schema + "." + c.Source.Table
	if c.TsMs > 0 {
		e.Committed = time.UnixMilli(c.TsMs)
	}
	return e, nil
}

// column returns the value of the column name in fields as text, without quotes.
func column(fields []Field, name string) (string, bool) {
	for _, f := range fields {
		if f.Name == name {
			return plain(f.Value), true
		}
	}
	return "", false
}

// plain formats a JSON value for display: a string without quotes, anything else unchanged.
func plain(v json.RawMessage) string {
	var s string
	if len(v) > 0 && v[0] == '"' && json.Unmarshal(v, &s) == nil {
		return s
	}
	return string(v)
}

// ShortKey formats the key for display, as the comma-separated values of its columns.
func (e *Event) ShortKey() string {
	var r row
	if e.Kind == KindEvent || json.Unmarshal([]byte(e.Key), &r) != nil {
		return e.Key
	}
	vals := make([]string, len(r))
	for i, f := range r {
		vals[i] = plain(f.Value)
	}
	return strings.Join(vals, ",")
}

// Detail summarizes the record: the changed columns of an update (old→new), the new row of an insert, the old row
// of a delete, or the payload of an event.
func (e *Event) Detail() string {
	switch {
	case e.Kind == KindEvent:
		return string(e.Payload)
	case e.Tombstone:
		return "(tombstone)"
	case e.Op == "u":
		return diff(e.Before, e.After)
	case e.After != nil:
		return list(e.withoutKey(e.After))
	default:
		return list(e.withoutKey(e.Before))
	}
}

// withoutKey removes the key columns, which are displayed separately, unless no fields would remain.
func (e *Event) withoutKey(fields []Field) []Field {
	var key row
	if json.Unmarshal([]byte(e.Key), &key) != nil {
		return fields
	}
	var rest []Field
	for _, f := range fields {
		if _, inKey := column(key, f.Name); !inKey {
			rest = append(rest, f)
		}
	}
	if rest == nil {
		return fields
	}
	return rest
}

// diff lists the changed columns. A column that is not in before is listed with its new value; the server sends
// only the old key unless the replica identity is FULL.
func diff(before, after []Field) string {
	old := make(map[string]json.RawMessage, len(before))
	for _, f := range before {
		old[f.Name] = f.Value
	}
	var parts []string
	for _, f := range after {
		o, ok := old[f.Name]
		switch {
		case !ok:
			parts = append(parts, f.Name+"="+plain(f.Value))
		case !bytes.Equal(o, f.Value):
			parts = append(parts, f.Name+" "+plain(o)+"→"+plain(f.Value))
		}
	}
	if len(parts) == 0 {
		return "(nothing changed)"
	}
	return strings.Join(parts, "  ")
}

func list(fields []Field) string {
	parts := make([]string, len(fields))
	for i, f := range fields {
		parts[i] = f.Name + "=" + plain(f.Value)
	}
	return strings.Join(parts, "  ")
}
