package scaffold

import (
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/config"
)

// childrenYAML returns the line for source.children, if a chosen table has INHERITS children.
func (d Draft) childrenYAML() string {
	chosen := map[uint32]bool{}
	for _, t := range d.tables {
		chosen[t.oid] = config.Globs(d.Tables).Capture(t.Schema, t.Name) && !glob.Any(d.Outbox, t.String())
	}
	for _, parents := range d.inheritance {
		if slices.ContainsFunc(parents, func(oid uint32) bool { return chosen[oid] }) {
			return "  children: follow  # INHERITS children use their parent's topic; if their keys overlap, write separate\n"
		}
	}
	return ""
}
