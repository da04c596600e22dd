// Package spelled tests that a file which we write for the user states only choices. A key that spells out its default
// would keep a corrected default from that user.
package spelled

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/config"
)

type mapping = map[string]any

// NoDefaults fails for each key without which the file means the same, which includes the retired keys. The file may
// lack the required keys. Every reference in it resolves to 1. choices are the paths of keys that may have the default.
func NoDefaults(t testing.TB, name string, file []byte, choices ...string) {
	t.Helper()
	var doc mapping
	if err := yaml.Unmarshal(file, &doc); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	addMissing(doc, mapping{
		"name": "shop", "source": mapping{"dsn": "postgres://db/shop"}, "kafka": mapping{"brokers": []any{"k:9092"}},
	})
	whole, err := load(doc)
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return
	}
	withoutEachKey(doc, "", func(path string) {
		if slices.ContainsFunc(choices, func(choice string) bool { return strings.HasPrefix(choice+".", path+".") }) {
			return // a choice, or its section
		}
		if c, err := load(doc); err == nil && reflect.DeepEqual(c, whole) {
			t.Errorf("%s: %s has its default, or no effect; leave it out", name, path)
		}
	})
}

func addMissing(doc, required mapping) {
	for key, value := range required {
		if group, ok := doc[key].(mapping); ok {
			addMissing(group, value.(mapping))
		} else if doc[key] == nil {
			doc[key] = value
		}
	}
}

func load(doc mapping) (config.Config, error) {
	text, err := yaml.Marshal(doc)
	if err != nil {
		return config.Config{}, err
	}
	return config.Parse(text, func(string) (string, bool) { return "1", true },
		func(string) ([]byte, error) { return []byte("1"), nil })
}

// withoutEachKey calls try while one key at a time is removed. An empty section is only a place for comments.
func withoutEachKey(node any, path string, try func(path string)) {
	switch node := node.(type) {
	case []any:
		for i, element := range node {
			withoutEachKey(element, fmt.Sprintf("%s%d.", path, i), try)
		}
	case mapping:
		for _, key := range slices.Sorted(maps.Keys(node)) {
			if value := node[key]; value != nil {
				delete(node, key)
				try(path + key)
				node[key] = value
				withoutEachKey(value, path+key+".", try)
			}
		}
	}
}
