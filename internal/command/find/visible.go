package find

import (
	"bytes"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/verify"
)

// visible decides what is shown of a table's records. One may be older than the rule that hides a column, and have
// that column under any former name. So a value is shown only if it is known to be harmless:
//
//  1. its column is sent in full today under a name that no hidden column may have had, or is a field that the format
//     adds;
//  2. or the current row or key has the same value there, such as a mask.
type visible struct {
	format   verify.Format
	unhidden []string
	current  [][]byte // JSON objects

	// Records from before readAt may be those of a replaced table. There, a hidden column may have had the name of any
	// that follows it now, which shifted lists.
	readAt  checkpoint.LSN
	shifted []string
}

func (v visible) hides(column string) bool {
	return !slices.Contains(v.unhidden, column) && !slices.Contains(v.format.Added, column)
}

func (v visible) shows(column string, value []byte) bool {
	return !v.hides(column) || slices.ContainsFunc(v.current, func(object []byte) bool {
		return bytes.Equal(fold.Member(object, string(jsonString(column))), value)
	})
}

// The operations that are no row.
const opDelete, opTombstone, opTruncate = "delete", "tombstone", "truncate"

// op names what a decoded record does.
func (v visible) op(r *kgo.Record) string {
	e, ok := v.format.Parse(r.Value)
	switch {
	case r.Value == nil:
		return opTombstone
	case !ok:
		return "unreadable"
	case v.format.Bare && e.Op == 'c':
		return "row" // it may be an insert, an update or a read
	}
	return map[byte]string{'c': "insert", 'u': "update", 'r': "read", 'd': opDelete, 't': opTruncate}[e.Op]
}

// record returns what may be shown of a decoded record. A value in another format is not shown at all.
func (v visible) record(r *kgo.Record) Record {
	shown := Record{Place: placeOf(r), Op: v.op(r)}
	e, ok := v.format.Parse(r.Value)
	if !ok {
		return shown
	}
	if at, _, _, _ := checkpoint.ParseHeader(shown.Position); at < v.readAt { // without the header, at is 0
		v.unhidden = slices.DeleteFunc(slices.Clone(v.unhidden), func(c string) bool { return slices.Contains(v.shifted, c) })
	}
	before, after := v.row(e.Before, &shown.Withheld), v.row(e.After, &shown.Withheld)
	shown.text = tail.Row(before, after)
	if v.format.Bare {
		shown.Value = slices.Concat(before, after) // it has at most one of them
		return shown
	}
	var envelope object
	for name, value := range members(v.withoutSchema(r.Value)) {
		switch name {
		case "before":
			value = before
		case "after":
			value = after
		}
		envelope.add(name, value)
	}
	shown.Value = envelope.close()
	return shown
}

// row returns a row without the values that may be hidden, and adds their columns to withheld.
func (v visible) row(row []byte, withheld *[]string) []byte {
	if row == nil {
		return nil
	}
	var shown object
	for name, value := range members(row) {
		switch {
		case v.shows(name, value), name == "__deleted":
			shown.add(name, value)
		case !slices.Contains(*withheld, name):
			*withheld = append(*withheld, name)
		}
	}
	return shown.close()
}

// withoutSchema strips the wrapper of format.debezium.schemas-enable.
func (v visible) withoutSchema(data []byte) []byte {
	if v.format.Schemas {
		if payload := fold.Member(data, `"payload"`); payload != nil {
			return payload
		}
	}
	return data
}

// object builds a JSON object that keeps the order of its members.
type object [][]byte

func (o *object) add(name string, value []byte) {
	if value == nil {
		value = []byte("null")
	}
	*o = append(*o, slices.Concat(jsonString(name), []byte(":"), value))
}

func (o *object) close() []byte {
	return slices.Concat([]byte("{"), bytes.Join(*o, []byte(",")), []byte("}"))
}
