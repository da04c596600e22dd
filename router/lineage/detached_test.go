package lineage

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
)

func TestAPatternDoesNotSelectAnIgnoredDetachedPartition(t *testing.T) {
	const root, leaf = 1, 2
	for name, c := range map[string]struct {
		tables, leafName string
		wasCaptured      bool
		want             bool
	}{
		"ignored":               {tables: "s.*", leafName: "log_1"},
		"renamed":               {tables: "s.*", leafName: "archive"},
		"named exactly":         {tables: "s.* s.log_1", leafName: "log_1", want: true},
		"of an unselected root": {tables: "s.*_1", leafName: "log_1", want: true},
		"has a topic already":   {tables: "s.*", leafName: "log_1", wasCaptured: true, want: true},
		"takes the root's name": {tables: "s.*", leafName: "log", want: true},
	} {
		globs := config.Globs(strings.Fields(c.tables))
		rules := Rules{Match: globs.Capture, Explicit: globs.Explicit}
		cp := checkpoint.Checkpoint{
			Members: map[string]checkpoint.Member{"s.log": {OID: root}},
			Trees:   map[uint32]checkpoint.Tree{root: {leaf: {Name: "s.log_1", File: leaf}}},
		}
		if c.wasCaptured {
			cp.Members["s.log_1"] = checkpoint.Member{OID: leaf}
		}
		now := catalog{walEnd: 100, tables: map[uint32]catalogTable{
			root: {schema: "s", name: "log_old", partitioned: true}, leaf: {schema: "s", name: c.leafName},
		}}
		for _, start := range []string{"after DETACH", "after the root was dropped", "when no slot has the root's rows"} {
			tracker := New(rules, cp)
			tracker.store(tracker.review(tracker.merge(tracker.load(), now), nil))
			if got := tracker.Selects(leaf, "s", c.leafName); got != c.want || len(tracker.Withheld()) > 0 {
				t.Errorf("%s, %s: selected %t with the warnings %v, want %t", name, start, got, tracker.Withheld(), c.want)
			}
			cp.Bindings, cp.Trees = tracker.Bind(cp.Bindings), nil
			delete(now.tables, root)
			now.oldestSlot += 100
		}
	}
}
