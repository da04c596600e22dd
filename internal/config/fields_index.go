package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// table indexes specs by path. Its keys have inherited the reload class and the polling rule of their mappings.
type table struct {
	byPath map[string]spec
	order  []string
}

func newTable() table {
	all := specs()
	t := table{byPath: make(map[string]spec, len(all))}
	for _, s := range all {
		if dot := strings.LastIndex(s.path, "."); dot >= 0 {
			outer := t.byPath[s.path[:dot]]
			s.reload, s.walOnly = cmp.Or(s.reload, outer.reload), cmp.Or(s.walOnly, outer.walOnly)
		}
		t.byPath[s.path] = s
		t.order = append(t.order, s.path)
	}
	return t
}

// at returns the spec for a path that may contain list indexes, such as outbox[3].table.
func (t table) at(path string) spec { return t.byPath[specPath(path)] }

// specPath removes the list indexes from path: outbox[3].table becomes outbox[].table.
func specPath(path string) string {
	before, rest, found := strings.Cut(path, "[")
	if !found {
		return path
	}
	_, after, _ := strings.Cut(rest, "]")
	return before + "[]" + specPath(after)
}

// bounds parses min and max as values of type t.
func (s spec) bounds(t reflect.Type) (low, high int64) {
	l, h := reflect.New(t).Elem(), reflect.New(t).Elem()
	if setScalar(l, s.min) != nil || setScalar(h, s.max) != nil {
		panic(fmt.Sprintf("field table: bounds of %s: %q, %q", s.path, s.min, s.max))
	}
	return l.Int(), h.Int()
}

// keys lists the keys of the mapping at prefix ("" is the file itself).
func (t table) keys(prefix string) []string {
	var keys []string
	for _, p := range t.order {
		if rest, ok := strings.CutPrefix(p, join(prefix, "")); ok && !strings.ContainsAny(rest, ".[") {
			keys = append(keys, rest)
		}
	}
	return keys
}

// field is one struct field with its key.
type field struct {
	key   string
	value reflect.Value
}

// fieldsOf lists the fields of a struct value in the order of the file.
func fieldsOf(v reflect.Value) []field {
	t := v.Type()
	fields := make([]field, 0, t.NumField())
	for i := range t.NumField() {
		if key := t.Field(i).Tag.Get("yaml"); key != "-" {
			fields = append(fields, field{key: key, value: v.Field(i)})
		}
	}
	return fields
}

// field returns the field of a key that is not inside a list.
func (c Config) field(path string) reflect.Value {
	v := reflect.ValueOf(c)
	for key := range strings.SplitSeq(path, ".") {
		fields := fieldsOf(v)
		v = fields[slices.IndexFunc(fields, func(f field) bool { return f.key == key })].value
	}
	return v
}

// isGroup reports whether t is a mapping with fixed keys. Secret and DSN are structs too, but scalars in the file.
// Mask has its own syntax.
func isGroup(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t != reflect.TypeFor[Secret]() && t != reflect.TypeFor[DSN]() &&
		t != reflect.TypeFor[Mask]()
}

// isGroupList reports whether t is a list of such mappings.
func isGroupList(t reflect.Type) bool { return t.Kind() == reflect.Slice && isGroup(t.Elem()) }

// defaultOf returns the default of the key at path. typ is the type of its field.
func (t table) defaultOf(path string, typ reflect.Type) reflect.Value {
	v := reflect.New(typ).Elem()
	if isGroup(typ) {
		for _, f := range fieldsOf(v) {
			f.value.Set(t.defaultOf(join(path, f.key), f.value.Type()))
		}
	} else if def := t.byPath[path].def; def != nil {
		v.Set(reflect.ValueOf(def))
	}
	return v
}

// holdsSecret reports whether a value of type t is or contains a secret. Values
// of such types are never quoted in a problem.
func holdsSecret(t reflect.Type) bool {
	switch {
	case t == reflect.TypeFor[Secret](), t == reflect.TypeFor[DSN](), t == reflect.TypeFor[Command]():
		return true
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Map:
		return holdsSecret(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if holdsSecret(f.Type) {
				return true
			}
		}
	}
	return false
}

// join appends a key to a path.
func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}
