package config

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
)

// Schema returns the JSON Schema (draft 2020-12) of the file, for editors. It is generated from the table and types
// used for decoding and validation. It is slightly more permissive: any value may be a ${reference}.
func Schema() []byte {
	t := newTable()
	root := t.groupSchema("", reflect.ValueOf(Default()))
	root["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	root["title"] = "walrelay configuration"
	root["$defs"] = map[string]any{
		"reference": map[string]any{
			"type": "string", "pattern": `\$\{[^}]+\}`,
			"description": "${VAR}, ${VAR:-default} or ${file:/path}",
		},
	}
	out, err := json.MarshalIndent(root, "", "  ")
	if err != nil {
		panic(fmt.Sprintf("configuration schema: %v", err)) // maps of strings and numbers always encode
	}
	return append(out, '\n')
}

// groupSchema describes a mapping; v holds the defaults.
func (t table) groupSchema(path string, v reflect.Value) map[string]any {
	properties := make(map[string]any)
	required := []string{}
	for _, f := range fieldsOf(v) {
		at := join(path, f.key)
		s := t.at(at)
		p := t.valueSchema(at, f.value, s)
		p["description"] = s.doc
		properties[f.key] = p
		if at == "source.dsn" {
			continue // not required if source.host is set
		}
		if s.required || holdsRequired(t, at, f.value) {
			required = append(required, f.key)
		}
	}
	g := mappingSchema(nullable("object"), properties)
	if path == "source" {
		g["anyOf"] = []any{map[string]any{"required": []string{"dsn"}}, map[string]any{"required": []string{"host"}}}
		g["type"] = "object"
	}
	if len(required) > 0 {
		g["required"] = required
		g["type"] = "object"
	}
	return g
}

// holdsRequired reports whether a mapping contains a required key, which makes the mapping required too.
func holdsRequired(t table, path string, v reflect.Value) bool {
	required := func(f field) bool { return t.at(join(path, f.key)).required }
	return isGroup(v.Type()) && slices.ContainsFunc(fieldsOf(v), required)
}

// valueSchema describes one value, including its default, if any.
func (t table) valueSchema(path string, v reflect.Value, s spec) map[string]any {
	switch {
	case isGroup(v.Type()):
		return t.groupSchema(path, v)
	case v.Type() == reflect.TypeFor[[]Outbox]():
		entry := t.groupSchema(path+"[]", reflect.ValueOf(DefaultOutbox()))
		entry["anyOf"] = []any{
			map[string]any{"required": []string{"table"}}, map[string]any{"required": []string{"message-prefix"}},
		}
		return listSchema(entry)
	case isGroupList(v.Type()):
		return listSchema(t.groupSchema(path+"[]", t.defaultOf(path+"[]", v.Type().Elem())))
	case v.Kind() == reflect.Map:
		return dictionarySchema(t.entrySchema(v))
	case v.Kind() == reflect.Slice:
		items := textSchema()
		if len(s.enum) > 0 {
			items = orReference(map[string]any{"enum": s.enum})
		}
		p := listSchema(items)
		if s.required {
			p["type"], p["minItems"] = []string{"array", "string"}, 1 // kafka.brokers may be one string
		} else if v.Len() > 0 {
			p["default"] = v.Interface()
		}
		return p
	}
	p := scalarSchema(v, s)
	if !s.required && !s.omitEmpty && !(v.Kind() == reflect.String && v.String() == "") && !holdsSecret(v.Type()) {
		p["default"] = v.Interface() // sizes and durations encode in the file's syntax
	}
	return p
}

// scalarSchema describes a single value without its default.
func scalarSchema(v reflect.Value, s spec) map[string]any {
	switch v.Interface().(type) {
	case bool:
		return orReference(map[string]any{"type": "boolean"})
	case int:
		low, high := s.bounds(v.Type())
		return orReference(map[string]any{"type": "integer", "minimum": low, "maximum": high})
	case Size:
		return orReference(map[string]any{"type": "integer", "minimum": 0},
			map[string]any{"type": "string", "pattern": `^ *[0-9]+ *([kKmMgGtT]?[iI]?[bB])? *$`})
	case Percent:
		return orReference(map[string]any{"type": "string", "pattern": `^ *[0-9.]+ *% *$`})
	case Duration:
		return orReference(map[string]any{"const": 0},
			map[string]any{"type": "string", "pattern": `^ *(0|([0-9]+d)?([0-9]+(\.[0-9]+)?(ns|us|µs|ms|s|m|h))*) *$`})
	}
	if len(s.enum) > 0 {
		choices := make([]any, 0, len(s.enum)+1)
		for _, e := range s.enum {
			choices = append(choices, e)
			if e == "null" { // an unquoted null is accepted too, and editors do not see it as a string
				choices = append(choices, nil)
			}
		}
		return orReference(map[string]any{"enum": choices})
	}
	return textSchema()
}

// entrySchema describes the values of a mapping with arbitrary keys.
func (t table) entrySchema(v reflect.Value) map[string]any {
	several := map[string]any{"type": "array", "items": textSchema(), "minItems": 1}
	switch v.Interface().(type) {
	case map[string][]string:
		return several
	case Where:
		return map[string]any{"anyOf": []any{textSchema(), several}}
	case map[string]Unchanged:
		return mappingSchema(nullable("object"), map[string]any{"ignore": listSchema(textSchema())})
	case map[string]Override:
		return t.overrideSchema()
	case map[string]Columns:
		return mappingSchema("object", map[string]any{
			"include": several, "exclude": listSchema(textSchema()), "gone": listSchema(textSchema()),
			"mask": dictionarySchema(maskSchema()),
		})
	}
	return textSchema()
}

// textSchema describes a string. The decoder accepts unquoted numbers and booleans as strings.
func textSchema() map[string]any {
	return map[string]any{"type": []string{"string", "number", "boolean"}}
}

func listSchema(item map[string]any) map[string]any {
	return map[string]any{"type": nullable("array"), "items": item}
}

func dictionarySchema(entry map[string]any) map[string]any {
	return map[string]any{"type": nullable("object"), "additionalProperties": entry}
}

func mappingSchema(kind any, properties map[string]any) map[string]any {
	return map[string]any{"type": kind, "properties": properties, "additionalProperties": false}
}

// orReference also allows a ${reference} as the value.
func orReference(choices ...map[string]any) map[string]any {
	return map[string]any{"anyOf": append(choices, map[string]any{"$ref": "#/$defs/reference"})}
}

// nullable also allows null, the value of a key whose contents are all commented out.
func nullable(kind string) []string { return []string{kind, "null"} }
