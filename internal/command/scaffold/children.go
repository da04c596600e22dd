package scaffold

import "slices"

// childrenYAML returns the line for source.children, if a chosen table has INHERITS children.
func (d Draft) childrenYAML() string {
	chosen := map[uint32]bool{}
	for _, t := range d.tables {
		chosen[t.oid] = d.captures(t)
	}
	for _, parents := range d.inheritance {
		if slices.ContainsFunc(parents, func(oid uint32) bool { return chosen[oid] }) {
			return "  children: follow  # INHERITS children use their parent's topic; if their keys overlap, write separate\n"
		}
	}
	return ""
}
