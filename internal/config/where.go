package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Where maps a column of an outbox to the patterns for its text. The syntax is that of PrefixGlobs.
type Where map[string][]string

// where decodes a Where, in which a single pattern needs no list.
func (d *decoder) where(n *yaml.Node, path string, v reflect.Value) {
	if n.Kind == yaml.MappingNode {
		n = &yaml.Node{Kind: n.Kind, Line: n.Line, Content: slices.Clone(n.Content)} // an alias may share it
		for i := 1; i < len(n.Content); i += 2 {
			if value := n.Content[i]; value.Kind == yaml.ScalarNode && !isNull(value) {
				n.Content[i] = &yaml.Node{Kind: yaml.SequenceNode, Line: value.Line, Content: []*yaml.Node{value}}
			}
		}
	}
	d.dictionary(n, path, v)
}

func (v *validator) where(path string, w Where) {
	for _, column := range slices.Sorted(maps.Keys(w)) {
		at := join(path, column)
		if len(w[column]) == 0 && !v.reportedWithin(at) {
			v.report(at, "", "has no pattern", `write one such as "order.*", or "!*" for rows in which it is NULL`)
		}
		for _, pattern := range w[column] {
			// Unlike a name, a value may be empty or have quotes.
			v.reportGlob(at, pattern, checkGlob("x"+strings.ReplaceAll(pattern, `"`, "x"), false))
		}
	}
}
