package router

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// Debezium's placeholder for an unchanged TOAST value is a string for most types. Under a schema, a float8[] or a
// geography cannot be that. Such a column gets a value of its own type that spells the same text.

// lowestDouble is the placeholder of a numeric under decimal-handling: double, which has no room for a text.
const lowestDouble = "-1.7976931348623157E308"

// fitPlaceholders replaces the placeholders that contradict the Connect schema in p.valueHead.
func (r *Router) fitPlaceholders(p *tablePlan, types []*format.Type) error {
	registered := r.wire.Value.Registered()
	if r.o.Debezium == nil || p.valueHead == nil {
		return nil
	}
	if r.wire.Registry != nil && !registered { // only the key has a schema
		return nil
	}
	d, err := r.o.Debezium.Resolve()
	if err != nil {
		return err
	}
	row, err := parseHead(p.valueHead)
	if err != nil {
		return err
	}
	if !r.o.Unwrapped {
		row = row.Fields[0]
	}
	fields := row.Fields
	for i := range p.columns {
		c := &p.columns[i]
		if c.excluded {
			continue
		}
		field := fields[0]
		fields = fields[1:]
		var current any
		if err := json.Unmarshal(c.unavailable, &current); err != nil {
			return fmt.Errorf("parse the placeholder of column %s: %w", field.Field, err)
		}
		switch t := types[i].Underlying(); {
		case fitsSchema(field, current):
		case registered && field.Optional: // it becomes null, and the header overflow has the placeholder
		case !isFixedSize(field):
			c.unavailable = []byte(spell(field, d.Unavailable))
		case t != nil && t.OID == pgtype.NumericOID:
			c.unavailable = []byte(lowestDouble)
		}
	}
	return nil
}

// isFixedSize reports whether t is a number or a boolean.
func isFixedSize(t *schema.Type) bool {
	return !slices.Contains([]string{"string", "bytes", "array", "map", "struct"}, t.Kind)
}

// fitsSchema reports whether a decoded result of format.Debezium.UnavailableValue is a value of t.
func fitsSchema(t *schema.Type, value any) bool {
	switch v := value.(type) {
	case string:
		if t.Kind == "bytes" {
			_, err := base64.StdEncoding.DecodeString(v)
			return err == nil
		}
		return t.Kind == "string"
	case float64:
		return isFixedSize(t)
	case []any:
		return t.Kind == "array" && fitsSchema(t.Items, v[0])
	}
	return true // an object was made for its type, and null is a mask
}

// spell returns a JSON value of type t that holds text wherever it has room for it.
func spell(t *schema.Type, text string) string {
	quoted := strings.TrimSuffix(string(format.QuoteName(text)), ":")
	switch t.Kind {
	case "string":
		return quoted
	case "bytes":
		return string(format.AppendBase64(nil, []byte(text)))
	case "map":
		return "{" + quoted + ":" + spell(t.Items, text) + "}"
	case "array":
		if t.Keys != nil { // the entries of a sparse vector
			return "[]"
		}
		return "[" + strings.Join(spellItems(t.Items, text), ",") + "]"
	case "struct":
		var members []string
		for _, f := range t.Fields {
			members = append(members, string(format.QuoteName(f.Field))+spell(f, text))
		}
		return "{" + strings.Join(members, ",") + "}"
	}
	if t.Optional {
		return "null"
	}
	return "0"
}

// spellItems returns the elements of an array. As in Debezium's arrays of integers, each number is one byte of the text.
func spellItems(t *schema.Type, text string) (items []string) {
	decimal := t.Name == "org.apache.kafka.connect.data.Decimal"
	if !decimal && !isFixedSize(t) {
		return []string{spell(t, text)}
	}
	for _, b := range []byte(text) {
		switch {
		case decimal:
			items = append(items, string(format.AppendBase64(nil, []byte{b})))
		case t.Kind == "boolean":
			items = append(items, strconv.FormatBool(b%2 == 1))
		default:
			items = append(items, strconv.Itoa(int(b)))
		}
	}
	return items
}
