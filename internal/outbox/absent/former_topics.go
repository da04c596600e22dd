package absent

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// FormerTopics returns the used topics that an outbox could choose before its table or schema was renamed.
func FormerTopics(cp checkpoint.Checkpoint, o router.Options, state gapstate.State, entry *outbox.Options) []string {
	names, _ := state.FormerNames(entry)
	return slices.DeleteFunc(gapstate.EventTopics(cp, o), func(topic string) bool {
		return !slices.ContainsFunc(names, func(name string) bool {
			schema, table, _ := strings.Cut(name, ".")
			return PatternOf(o, entry, schema, table).Fits(topic)
		})
	})
}
