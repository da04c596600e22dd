package schema

import (
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/router/format"
)

// Type describes a JSON value. Its own JSON form is a Kafka Connect schema.
type Type struct {
	Kind       string          `json:"type"` // boolean, int8 to int64, float, double, string, bytes, array, map, struct
	Optional   bool            `json:"optional"`
	Field      string          `json:"field"` // its name in the enclosing struct
	Name       string          `json:"name"`
	Version    int             `json:"version"`
	Doc        string          `json:"doc"`
	Parameters json.RawMessage `json:"parameters"`
	Default    json.RawMessage `json:"default"`
	Fields     []*Type         `json:"fields"` // in the order of the object's members
	Items      *Type           `json:"items"`  // of an array or a map
	Keys       *Type           `json:"keys"`
	Values     *Type           `json:"values"` // Parse moves it to Items

	connect          bool   // from a Connect schema, whose properties are kept
	logical          string // what a string stands for
	precision, scale int
	filler           []byte
	encoding
}

// encoding is what a Codec adds to its Type.
type encoding struct {
	member   string   // `"Field":` before Field was adjusted
	path     []byte   // of a column: `"after.name":`
	nullLast bool     // Avro: the union is [type, null]
	number   uint64   // Protobuf: the field number
	unit     string   // Protobuf, when parsed: see connectUnit
	jsonText bool     // JSON Schema: the json column is a string
	limit    *big.Int // Avro: if not nil, a key's unscaled decimal must be smaller
	last     *repeat  // of an envelope's struct other than the rows
	shortcut shortcut
}

// Logical types, by their names in Avro.
const (
	logicalDate      = "date"
	logicalTime      = "time-micros"
	logicalTimestamp = "timestamp-micros"
	logicalLocal     = "local-timestamp-micros"
	logicalDecimal   = "decimal"
	logicalUUID      = "uuid"
	logicalJSON      = "json" // any JSON value; binary formats carry its text
)

// Parse parses a Kafka Connect schema that the router wrote.
func Parse(connect []byte) (*Type, error) {
	t := new(Type)
	if err := json.Unmarshal(connect, t); err != nil {
		return nil, fmt.Errorf("parse Connect schema: %w", err)
	}
	t.walk(func(t *Type) {
		t.connect = true
		if t.Kind != "map" {
			return
		}
		if t.Items = t.Values; t.Keys.Kind != "string" { // its JSON is an array of pairs
			t.Keys.Field, t.Values.Field = "key", "value"
			t.Kind, t.Items = "array", Struct(mapEntry, t.Keys, t.Values)
		}
	})
	return t, nil
}

const mapEntry = "io.confluent.connect.avro.MapEntry"

// Struct returns the type of an object.
func Struct(name string, fields ...*Type) *Type {
	return &Type{Kind: "struct", Name: name, Fields: fields}
}

// Fields returns the fields of a list such as "id:int64 note:string?", where ? means optional.
func Fields(list string) (fields []*Type) {
	for entry := range strings.FieldsSeq(list) {
		entry, optional := strings.CutSuffix(entry, "?")
		name, kind, _ := strings.Cut(entry, ":")
		fields = append(fields, &Type{Field: name, Kind: kind, Optional: optional})
	}
	return fields
}

// Of returns the type of what encoding/json writes for a Go type. All fields of a struct must have tags.
func Of(g reflect.Type) *Type {
	switch kind := g.Kind(); {
	case g == reflect.TypeFor[time.Time](), kind == reflect.String:
		return &Type{Kind: "string"}
	case kind == reflect.Bool:
		return &Type{Kind: "boolean"}
	case kind == reflect.Slice:
		return &Type{Kind: "array", Items: Of(g.Elem())}
	case kind == reflect.Map:
		return &Type{Kind: "map", Items: Of(g.Elem())}
	case kind != reflect.Struct:
		return &Type{Kind: "int64"}
	}
	t := Struct("walrelay." + capitalize(g.Name()))
	for _, f := range reflect.VisibleFields(g) {
		if name, _, omitted := strings.Cut(f.Tag.Get("json"), ",omit"); !f.Anonymous {
			t.Fields = append(t.Fields, Of(f.Type).As(name, omitted))
		}
	}
	return t
}

// As returns a deep copy of t, as a field.
func (t *Type) As(field string, optional bool) *Type {
	c := *t
	c.Field, c.Optional, c.Fields = field, optional, slices.Clone(t.Fields)
	for i, f := range c.Fields {
		c.Fields[i] = f.As(f.Field, f.Optional)
	}
	if c.Items != nil {
		c.Items = c.Items.As("", c.Items.Optional)
	}
	return &c
}

func (t *Type) walk(visit func(*Type)) {
	visit(t)
	for _, f := range t.Fields {
		f.walk(visit)
	}
	if t.Items != nil {
		t.Items.walk(visit)
	}
}

// nodes returns t and all types in it, in the order of walk.
func (t *Type) nodes() (all []*Type) {
	t.walk(func(t *Type) { all = append(all, t) })
	return all
}

// layout returns a text that is equal for types whose values have the same bytes and the same meaning.
func (t *Type) layout() string {
	var b strings.Builder
	t.As("", false).walk(func(t *Type) {
		if t.Kind == "struct" || t.Kind == "string" {
			t.Name = ""
		}
		fmt.Fprintln(&b, t.Field, t.Kind, t.Name, t.Optional, t.nullLast, t.logical, t.scale, len(t.Fields))
	})
	return b.String()
}

// Plain returns the type of a nullable column under `types: plain`. See format.Encoder.Plain.
func Plain(name string, pg *format.Type, mod int32) *Type {
	t := &Type{Field: name, Kind: "string", Optional: true}
	switch {
	case pg == nil:
	case pg.Kind == format.KindDomain:
		return Plain(name, pg.Base, max(mod, pg.Mod))
	case pg.Kind == format.KindArray:
		t.Kind, t.Items = "array", Plain("", pg.Elem, mod)
	case pg.Kind == format.KindHstore:
		t.Kind, t.Items = "map", Plain("", nil, mod)
	case pg.Kind == format.KindComposite:
		t.Kind, t.Name = "struct", pg.Schema+"."+pg.Name
		for _, f := range pg.Fields {
			t.Fields = append(t.Fields, Plain(f.Name, f.Type, f.Mod))
		}
	case pg.OID == pgtype.NumericOID:
		if precision, scale := format.NumericSize(mod); validDecimal(precision, scale) {
			t.logical, t.precision, t.scale = logicalDecimal, precision, scale
		}
	case plainKinds[pg.OID] != "":
		t.Kind = plainKinds[pg.OID]
	default:
		t.logical = plainLogicals[pg.OID]
	}
	return t
}

// Nest adds a level to the arrays in t for each declared dimension after the first. t describes a value of pg.
func (t *Type) Nest(pg *format.Type, dimensions int) {
	switch {
	case pg == nil:
	case pg.Kind == format.KindDomain:
		t.Nest(pg.Base, max(dimensions, pg.Dimensions))
	case pg.Kind == format.KindArray:
		t.Items.Nest(pg.Elem, 0)
		for range dimensions - 1 {
			t.Items = &Type{Kind: "array", Items: t.Items}
		}
	case pg.Kind == format.KindComposite:
		for i, f := range pg.Fields {
			t.Fields[i].Nest(f.Type, f.Dimensions)
		}
	}
}

// validDecimal reports whether both Avro and PostgreSQL allow a decimal of this size.
func validDecimal(precision, scale int) bool {
	return 0 < precision && precision <= 1000 && 0 <= scale && scale <= precision
}

var (
	plainKinds = map[uint32]string{
		pgtype.BoolOID: "boolean", pgtype.Int2OID: "int32", pgtype.Int4OID: "int32", pgtype.Int8OID: "int64",
		pgtype.Float4OID: "float", pgtype.Float8OID: "double", pgtype.ByteaOID: "bytes",
	}
	plainLogicals = map[uint32]string{
		pgtype.DateOID: logicalDate, pgtype.TimeOID: logicalTime, pgtype.TimestamptzOID: logicalTimestamp,
		pgtype.TimestampOID: logicalLocal, pgtype.UUIDOID: logicalUUID, pgtype.JSONOID: logicalJSON,
		pgtype.JSONBOID: logicalJSON,
	}
)
