package lineage

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

// The keys of a table that stands alone are stored and shown, even if another table hides a column of that name.
func TestOnlyATableThatCannotInheritAHiddenKeyStandsAlone(t *testing.T) {
	type tables = map[uint32]catalogTable
	plain := catalogTable{schema: "s", name: "t"}
	partition := catalogTable{schema: "s", name: "t", parent: 1}
	child := catalogTable{schema: "s", name: "t", inherits: "2"}
	for name, tc := range map[string]struct {
		polls []tables
		want  bool
	}{
		"plain":                {[]tables{{9: plain}}, true},
		"unknown":              {[]tables{{}}, false},
		"partitioned":          {[]tables{{9: {schema: "s", name: "t", partitioned: true}}}, false},
		"partition":            {[]tables{{9: partition}}, false},
		"attached later":       {[]tables{{9: plain}, {9: partition}}, false},
		"former partition":     {[]tables{{9: partition}, {9: plain}}, false},
		"child":                {[]tables{{9: child}}, false},
		"child later":          {[]tables{{9: plain}, {9: child}}, false},
		"child takes the name": {[]tables{{8: plain}, {8: {schema: "s", name: "old"}, 9: child}}, false},
	} {
		tracker := New(Rules{Match: func(_, _ string) bool { return true }}, checkpoint.Checkpoint{})
		for _, poll := range tc.polls {
			poll[1] = catalogTable{schema: "s", name: "root", partitioned: true}
			poll[2] = catalogTable{schema: "s", name: "parent"}
			tracker.store(tracker.review(tracker.merge(tracker.load(), catalog{tables: poll, walEnd: 9}), nil))
		}
		if got := tracker.StandsAlone("s.t"); got != tc.want {
			t.Errorf("%s: stands alone is %t, want %t", name, got, tc.want)
		}
	}
}
