package absent

import (
	"path"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// PossibleTopics returns the used topics that the rows of the outbox schema.table can choose, or nil if they have no
// choice. An UPDATE of the column that chooses leaves a row's event in another of them.
func PossibleTopics(
	cp checkpoint.Checkpoint, o router.Options, entry *outbox.Options, schema, table string,
) []string {
	pattern := PatternOf(o, entry, schema, table)
	if pattern.IsFixed() {
		return nil
	}
	return slices.DeleteFunc(gapstate.EventTopics(cp, o), func(topic string) bool { return !pattern.Fits(topic) })
}

// Pattern describes the topics that the events of an outbox can choose.
type Pattern string

// PatternOf returns the Pattern of the outbox schema.table.
func PatternOf(o router.Options, entry *outbox.Options, schema, table string) Pattern {
	return Pattern(entry.TopicGlob(o.Prefix, naming.TopicSegment(schema), naming.TopicSegment(table)))
}

// IsFixed reports whether all events have the same topic.
func (p Pattern) IsFixed() bool { return !strings.Contains(string(p), "*") }

// Fits reports whether an event can choose a topic. A pattern that is not understood rules no topic out.
func (p Pattern) Fits(topic string) bool {
	fits, err := path.Match(string(p), topic)
	return fits || err != nil
}

// HasOneOutbox reports whether all events of a connector come from one outbox, so that an id alone identifies them.
func HasOneOutbox(cp checkpoint.Checkpoint, o router.Options) bool {
	return len(o.Outbox) == 1 && len(advise.Outboxes(cp)) == 1
}

// IsUUID reports whether an id alone can identify an event in another topic. Other ids may be unique only within an
// aggregate type or a tenant, and a server that has lost commits gives out its numbers again.
func IsUUID(id []byte) bool {
	return len(id) == 36 && id[8] == '-' && id[13] == '-' && id[18] == '-' && id[23] == '-'
}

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
