package absent

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/topicname"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// variable matches a part of a topic's template, or of a route's replacement, that depends on the row.
var variable = regexp.MustCompile(`\$?\{[^}]*\}|\$\d+`)

// PossibleTopics returns the used topics that the rows of the outbox schema.table can choose, or nil if they have no
// choice. An UPDATE of the column that chooses leaves a row's event in another of them.
func PossibleTopics(
	cp checkpoint.Checkpoint, o router.Options, entry *outbox.Options, schema, table string,
) []string {
	start, _ := entry.TopicStart(o.Prefix)
	schema, table = topicname.Segment(schema), topicname.Segment(table)
	names := strings.NewReplacer("{prefix}", o.Prefix, "{schema}", schema, "{table}", table)
	pattern := variable.ReplaceAllString(names.Replace(cmp.Or(entry.Topic, entry.Route.Replacement, start+"*")), "*")
	if !strings.Contains(pattern, "*") {
		return nil
	}
	return slices.DeleteFunc(gapstate.EventTopics(cp, o), func(topic string) bool {
		fits, err := path.Match(pattern, topic)
		return !fits && err == nil // a pattern that is not understood rules no topic out
	})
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
