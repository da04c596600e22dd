package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestEveryDeclarationFitsItsField(t *testing.T) {
	c := Config{Outbox: []Outbox{{}}, Topics: Topics{Routes: []Route{{}}}}
	declared := map[string]bool{}
	for _, s := range specs() {
		declared[s.path] = true
		typ := mustField(t, c, s.path).Type()
		if dot := strings.LastIndex(s.path, "."); dot >= 0 && !declared[strings.TrimSuffix(s.path[:dot], "[]")] {
			t.Errorf("%s precedes its mapping, and so inherits nothing from it", s.path)
		}
		if s.def != nil && (reflect.TypeOf(s.def) != typ || s.required || isGroup(typ)) {
			t.Errorf("%s cannot have the default %#v", s.path, s.def)
		}
		hasTableRule := !reflect.ValueOf(s.tables).IsZero()
		hasRule := s.reload != needsRestart || s.walOnly != "" || hasTableRule
		if hasRule && strings.Contains(s.path, "[]") {
			t.Errorf("%s has a rule that takes effect only on the whole list", s.path)
		}
		byTable := typ.Kind() == reflect.Map && strings.Contains(s.doc, "schema.table")
		if (byTable || hasTableRule || typ == reflect.TypeFor[Globs]()) && s.tables.syntax == 0 {
			t.Errorf("%s names tables; declare their syntax", s.path)
		}
		if hasTableRule && newTable().at(s.path).walOnly == "" {
			t.Errorf("%s names tables, which polling does not read; declare walOnly", s.path)
		}
	}
}

func TestRanksCountFromOne(t *testing.T) {
	for i, key := range Default().TableKeys() {
		if rank := newTable().at(key.Path).tables.rank; rank != i+1 {
			t.Errorf("the tables of %s have the rank %d, want %d", key.Path, rank, i+1)
		}
	}
}

func TestPollingRefusesTheFormatOfTables(t *testing.T) {
	forEvents := []string{"key", "value", "schema-registry", "kafka-connect"}
	for _, f := range fieldsOf(reflect.ValueOf(Default().Format)) {
		value := fmt.Sprint(f.value)
		if isGroup(f.value.Type()) {
			value = "{}"
		}
		_, err := Parse(fmt.Appendf(nil, "%sformat: {%s: %s}", pollingFile, f.key, value), lookup(nil), noFile)
		if refused := strings.Contains(fmt.Sprint(err), tableFormat); refused == slices.Contains(forEvents, f.key) {
			t.Errorf("format.%s with polling: %v", f.key, err)
		}
	}
}

func TestAnOverrideIsRefusedMoreHeadersThanAddHeaders(t *testing.T) {
	for name, mayBeAdded := range map[string]bool{
		"position": false, "toast-read": false, "version": false, "changed": true, "repair": true, "context.a": true,
	} {
		added := minimal(`format: {version: true, add-headers-prefix: "", add-headers: ["op:` + name + `"]}`)
		if _, err := Parse([]byte(added), lookup(nil), noFile); (err == nil) != mayBeAdded {
			t.Errorf("%s in format.add-headers: %v", name, err)
		}
		got := problemPaths(t, minimal("topics: {overrides: {s.t: {headers: {"+name+": c}}}}"))
		if !slices.Equal(got, []string{"topics.overrides.s.t.headers." + name}) {
			t.Errorf("%s in an override: problems at %v", name, got)
		}
	}
}
