package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// retired describes a key that no longer exists.
type retired struct {
	ignored []any  // the values that still load, all of one type
	remedy  string // for any other value
}

// retiredKey reports whether the key at path is retired.
func retiredKey(path string) (retired, bool) {
	switch path {
	case "defaults":
		return retired{[]any{1, 2}, "remove it; every file has the same defaults"}, true
	case "audit.limited":
		return retired{[]any{true}, "remove it; for an audit of tables of any size, write snapshot.reread-limit: 0"}, true
	case "snapshot.old-records":
		return retired{[]any{"repair"}, "remove it; list the tables that must not be read in snapshot.exclude"}, true
	case "source.detached-partitions":
		return retired{[]any{"ignore"}, "remove it; to capture a detached partition, write its name in source.tables"}, true
	case "topics.added-values":
		return retired{[]any{true}, "remove it; consumers can ignore the field added_values"}, true
	}
	return retired{}, false
}

// retired refuses a value that asks for something which walrelay does not do.
func (d *decoder) retired(n *yaml.Node, path string, key retired) {
	v := reflect.New(reflect.TypeOf(key.ignored[0])).Elem()
	if !d.plainNode(n, path, v.Type()) {
		return
	}
	isWritten := func(value any) bool { return strings.EqualFold(fmt.Sprint(value), fmt.Sprint(v)) }
	if d.scalar(n, path, v) && !slices.ContainsFunc(key.ignored, isWritten) {
		d.add(n, path, v.Type(), "is a retired key", key.remedy)
	}
}
