package schema

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Registries compare only how values are stored. They accept numeric(12,4) after numeric(10,2), and a reader with the
// earlier schema then takes 12.34 for 1234.00. This file compares what the stored values mean.

// Misreading describes a field of the new version v that a reader with an earlier version would get wrong without an
// error. It returns "" if there is none. history is oldest first.
//
// A field is compared with the newest version in which a reader would find it, so a change that the user has allowed
// is not reported again. Deleting the earlier versions allows a change too.
func (v Version) Misreading(history []Version) string {
	name, open := v.meanings()
	for _, old := range slices.Backward(history) {
		oldName, earlier := old.meanings()
		if old.Deleted || old.Format != v.Format || oldName != name {
			continue
		}
		for _, path := range slices.Sorted(maps.Keys(open)) {
			was, now := earlier[path], open[path]
			if was.family != now.family {
				continue
			}
			if !was.reads(now) {
				return fmt.Sprintf("%s was %s in schema %d and is now %s", cmp.Or(path, "the value"), was.text, old.ID,
					now.text)
			}
			delete(open, path)
		}
	}
	return ""
}

// meaning is what a reader assumes about a field.
type meaning struct {
	family    string // a reader converts within a family, and fails on the others
	unit      string // it is wrong if this differs
	fraction  bool   // it would round a large integer
	precision int    // of a decimal
	text      string // for people
}

// reads reports whether a reader that assumes m gets the values of a field of its family right.
func (m meaning) reads(now meaning) bool {
	// The widest schema of a key only follows a change of precision that its table's other keys have already passed.
	samePrecision := m.precision == now.precision || max(m.precision, now.precision) == widestPrecision
	return m.unit == now.unit && samePrecision && (!m.fraction || now.fraction)
}

// meanings returns the name of the record and its fields by path. They are empty for a foreign schema.
func (v Version) meanings() (name string, fields map[string]meaning) {
	var root *Type
	if v.Format == JSONSchema {
		root = parseJSONSchema([]byte(v.Text))
	} else if d, err := NewDecoder(v); err == nil {
		root = d.root
	}
	if root == nil {
		return "", nil
	}
	fields = map[string]meaning{}
	var visit func(path string, t *Type)
	visit = func(path string, t *Type) {
		fields[path] = t.meaning(v.Format)
		for _, f := range t.Fields {
			visit(strings.TrimPrefix(path+"."+f.Field, "."), f)
		}
		if t.Items != nil {
			visit(path+"[]", t.Items)
		}
	}
	visit("", root)
	if root.Kind != "struct" {
		return "", fields
	}
	return root.Name, fields
}

// meaning applies to a type that was parsed from a schema in the format f.
func (t *Type) meaning(f Format) meaning {
	if f == Protobuf { // protoText gives another meaning another number
		text := fmt.Sprintf("%s (field %d)", cmp.Or(t.unit, t.logical, t.Kind), t.number)
		return meaning{family: "field", unit: fmt.Sprint(t.number), text: text}
	}
	_, name := splitName(t.Name)
	m := meaning{family: "number", unit: cmp.Or(t.logical, name), fraction: t.Kind == "float" || t.Kind == "double"}
	switch t.Kind {
	case "boolean", "struct", "array", "map", logicalJSON:
		m.family, m.unit = t.Kind, ""
	case "string": // text says what it is
		m.family, m.unit = "bytes", "text"
	case "bytes":
		if m.family = "bytes"; strings.EqualFold(m.unit, logicalDecimal) {
			m.unit, m.precision = fmt.Sprint(logicalDecimal, t.scale), t.precision
			m.text = fmt.Sprintf("decimal(%d,%d)", t.precision, t.scale)
		}
	}
	m.text = cmp.Or(m.text, m.unit, t.Kind)
	return m
}

// decimalSize holds the parameters of Connect's Decimal.
type decimalSize struct {
	Precision int `json:"connect.decimal.precision,string"`
	Scale     int `json:"scale,string"`
}

func (t *Type) connectDecimal() (size decimalSize, ok bool) {
	ok = t.Name == connectData+"Decimal" && json.Unmarshal(t.Parameters, &size) == nil
	return size, ok
}

// connectUnit returns an identifier for what the numbers or bytes of a Connect type stand for, or "".
func (t *Type) connectUnit() string {
	if t.Items != nil {
		return t.Items.connectUnit()
	}
	if t.Kind == "struct" || t.Kind == "string" {
		return ""
	}
	_, name := splitName(t.Name)
	if size, ok := t.connectDecimal(); ok {
		return strings.Replace(fmt.Sprint(name, "_scale_", size.Scale), "-", "minus_", 1)
	}
	return name
}

// parseJSONSchema reads what jsonSchema writes, as far as meanings and decoders need it. It returns nil for other schemas.
func parseJSONSchema(text json.RawMessage) *Type {
	var s struct {
		Type, Title, ContentMediaType string
		ConnectType                   string      `json:"connect.type"`
		Size                          decimalSize `json:"connect.parameters"`
		OneOf                         []json.RawMessage
		Properties                    map[string]json.RawMessage
		Items, AdditionalProperties   json.RawMessage
	}
	if json.Unmarshal(text, &s) != nil {
		return nil
	}
	if len(s.OneOf) == 2 {
		return parseJSONSchema(s.OneOf[1])
	}
	t := &Type{Kind: cmp.Or(s.ConnectType, s.Type), Name: s.Title, precision: s.Size.Precision, scale: s.Size.Scale}
	switch t.Kind {
	case "":
		var keywords map[string]any
		err := json.Unmarshal(text, &keywords)
		if delete(keywords, "$schema"); err != nil || len(keywords) > 0 {
			return nil
		}
		t.Kind, t.logical = logicalJSON, logicalJSON
	case "string":
		if t.jsonText = s.ContentMediaType == jsonMediaType; t.jsonText {
			t.logical = logicalJSON
		}
	case "float32", "float64":
		t.Kind = "double"
	case "array":
		t.Items = parseJSONSchema(s.Items)
	case "map":
		t.Items = parseJSONSchema(s.AdditionalProperties)
	case "object":
		t.Kind = "struct"
		for name, property := range s.Properties {
			if f := parseJSONSchema(property); f != nil {
				f.Field, t.Fields = name, append(t.Fields, f)
			}
		}
	}
	return t
}
