package router

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// connectReads reports whether Kafka Connect's JsonConverter reads a value as its schema describes it.
func connectReads(s *schema.Type, value any) bool {
	switch v := value.(type) {
	case nil:
		return s.Optional
	case bool:
		return s.Kind == "boolean"
	case float64:
		return strings.HasPrefix(s.Kind, "int") || s.Kind == "float" || s.Kind == "double"
	case string:
		if _, err := base64.StdEncoding.DecodeString(v); s.Kind == "bytes" {
			return err == nil
		}
		return s.Kind == "string"
	case []any:
		return s.Kind == "array" && !slices.ContainsFunc(v, func(item any) bool { return !connectReads(s.Items, item) })
	case map[string]any:
		if s.Kind == "struct" {
			return !slices.ContainsFunc(s.Fields, func(f *schema.Type) bool { return !connectReads(f, v[f.Field]) })
		}
	}
	return s.Kind == "map"
}

// toastableTypes returns the base types of variable size, and an array and a row of every base type.
func toastableTypes() (types []*format.Type) {
	for _, name := range []string{"geometry", "geography", "vector", "halfvec", "sparsevec", "ltree", "citext"} {
		types = append(types, &format.Type{Schema: "public", Name: name, Kind: format.KindBase})
	}
	types = append(types, &format.Type{Name: "hstore", Kind: format.KindHstore})
	for _, oid := range []uint32{pgtype.NumericOID, pgtype.ByteaOID, pgtype.VarbitOID, pgtype.PathOID, pgtype.JSONBOID} {
		types = append(types, format.Builtin(oid))
	}
	types = append(types, &format.Type{Kind: format.KindDomain, Base: format.Builtin(pgtype.NumericOID), Mod: 12<<16 + 6})
	parts := slices.Clone(types)
	for oid := range uint32(format.FirstUserOID) {
		if t := format.Builtin(oid); t != nil && t.Kind != format.KindArray {
			parts = append(parts, t)
		}
	}
	for _, t := range parts {
		row := &format.Type{
			Schema: "public", Name: "row_of_" + t.Name, Kind: format.KindComposite,
			Fields: []format.Field{{Name: "part", Type: t, Mod: format.NoMod}},
		}
		types = append(types, row, &format.Type{Name: t.Name + "[]", Kind: format.KindArray, Elem: t},
			&format.Type{Name: row.Name + "[]", Kind: format.KindArray, Elem: row})
	}
	return types
}

func TestEveryPlaceholderFitsItsSchema(t *testing.T) {
	for _, modes := range []format.Debezium{
		{},
		{Decimal: format.DecimalDouble, Time: format.TimeISOString, Binary: format.BinaryHex, Hstore: format.HstoreMap},
		{Decimal: format.DecimalString, Time: format.TimeConnect, Interval: format.IntervalString, Unavailable: `größe "?"`},
	} {
		for _, typ := range toastableTypes() {
			o := testOptions()
			o.Debezium, o.Unwrapped = &DebeziumOptions{Debezium: modes, Schemas: true}, true
			o.Types = func(uint32) (*format.Type, error) { return typ, nil }
			c := insertOf(relationOf(t, "t", "id int", "large text"), "1", "")
			c.Op, c.New[1].Kind, c.Relation.Columns[1].TypeOID = replication.OpUpdate, replication.ValueUnchanged, 20000
			b, err := routeAlone(t, o, c)
			if err == nil {
				err = checkPlaceholder(b.Value(&b.records[0]))
			}
			if err != nil {
				t.Errorf("%s with %+v: %v", typ.Name, modes, err)
			}
		}
	}
}

// checkPlaceholder reads a JSON record as if its second column were NOT NULL, and encodes it in each registry format.
func checkPlaceholder(record []byte) error {
	var parts struct{ Schema, Payload json.RawMessage }
	if err := json.Unmarshal(record, &parts); err != nil {
		return err
	}
	row, err := schema.Parse(parts.Schema)
	if err != nil {
		return err
	}
	row.Fields[1].Optional = false
	var value any
	if err := json.Unmarshal(parts.Payload, &value); err != nil || !connectReads(row, value) {
		return fmt.Errorf("%s does not fit its Connect schema", parts.Payload)
	}
	for _, f := range []schema.Format{schema.Avro, schema.JSONSchema, schema.Protobuf} {
		codec := schema.NewCodec(f, row, false)
		if err := codec.Use(codec.Schema()); err != nil {
			return err
		}
		if _, _, err := new(schema.Encoder).Encode(codec, parts.Payload); err != nil {
			return fmt.Errorf("%s: %w", parts.Payload, err)
		}
	}
	return nil
}

func TestARowWithoutColumnsIsAnEmptyObject(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
		for _, c := range []struct {
			op        replication.Op
			unwrapped bool
			want      string
		}{
			{replication.OpCreate, false, `{"before":null,"after":{},`},
			{replication.OpDelete, false, `{"before":{},"after":null,`},
			{replication.OpCreate, true, `{}`},
		} {
			change := insertOf(relationOf(t, "ticks"))
			change.Op, o.Unwrapped = c.op, c.unwrapped
			b, err := routeAlone(t, o, change)
			if err != nil {
				t.Fatal(err)
			}
			if got := registry.decode(t, b.Value(&b.records[0])); !strings.HasPrefix(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		}
	})
}
