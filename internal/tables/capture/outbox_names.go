package capture

import (
	"maps"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

// addNames records the former names of the outboxes among the changed members, or among all at a session's first call.
// A member shows a former name only until another table takes it.
func (g *gaps) addNames(changed map[string]checkpoint.Member) {
	members := maps.All(changed)
	if !g.hasAllNames {
		members, g.hasAllNames = g.members.All(), true
	}
	isTaken := func(name string) bool { return checkpoint.IsCaptured(g.members.Member(name)) }
	for table, m := range members {
		if m.Outbox && isTaken(table) && g.state.UseNames(table, g.members.AllNames(m.OID), isTaken, time.Now()) {
			g.changed = true
		}
	}
}
