package router

import (
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/base/naming"
)

// maxTopicName is Kafka's limit, which derives from the length of file names.
const maxTopicName = 249

// TopicNameError reports an invalid topic name. For an outbox event it causes a dead letter. For a table or a
// configured topic, startup fails.
type TopicNameError struct {
	Name   string
	Reason string
}

// Error returns the name and the reason. The name may come from row data, so it is quoted and truncated.
func (e *TopicNameError) Error() string {
	name := e.Name
	if len(name) > maxTopicName {
		name = name[:maxTopicName] + "…"
	}
	return fmt.Sprintf("topic name %q: %s", name, e.Reason)
}

// ValidTopicName returns a *TopicNameError unless s is a valid topic name. A valid name has up to 249 letters,
// digits, dots, underscores and dashes, and is not an internal Kafka topic.
func ValidTopicName(s string) error {
	switch {
	case s == "":
		return &TopicNameError{Name: s, Reason: "it is empty"}
	case s == "." || s == "..":
		return &TopicNameError{Name: s, Reason: `"." and ".." are not allowed`}
	case len(s) > maxTopicName:
		return &TopicNameError{Name: s, Reason: fmt.Sprintf(
			"it has %d characters, Kafka allows %d", len(s), maxTopicName)}
	case internalTopic(s):
		return &TopicNameError{Name: s, Reason: "it is an internal Kafka topic"}
	}
	for _, r := range s {
		if !naming.TopicAllows(r) {
			return &TopicNameError{Name: s, Reason: fmt.Sprintf("Kafka does not allow the character %q, "+
				"only letters, digits, dot, underscore and dash", r)}
		}
	}
	return nil
}

// internalTopic reports whether s is an internal Kafka topic. Such a topic exists, so only the produce request
// would fail, and that would look like a transient error.
func internalTopic(s string) bool {
	switch s {
	case "__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata":
		return true
	}
	return false
}

// validTopic is like ValidTopicName, but also rejects checkpoint topics. There, a record with the key "state" or
// "position" would be read as a checkpoint.
func (r *Router) validTopic(name string) error {
	if name != "" && name == r.o.CheckpointTopic {
		return &TopicNameError{Name: name, Reason: "it is the checkpoint topic, which holds this connector's position"}
	}
	if n := &r.o.Notices; name != "" && (name == n.SchemaChanges || name == n.Transactions || name == n.Heartbeat) {
		return &TopicNameError{Name: name, Reason: "it is reserved for schema changes, transactions or heartbeats"}
	}
	if strings.HasPrefix(name, checkpointTopics) {
		return &TopicNameError{Name: name, Reason: "the prefix " + checkpointTopics + " is reserved for checkpoint " +
			"topics"}
	}
	return ValidTopicName(name)
}

// checkpointTopics is the prefix of all default checkpoint topic names. It is reserved.
const checkpointTopics = "_walrelay."

// validEventTopic validates an event's topic, which may come from row data. It also rejects the dead-letter topic,
// where an event would be mistaken for a dead letter.
func (r *Router) validEventTopic(name string) error {
	if name != "" && name == r.o.DeadLetterTopic {
		return &TopicNameError{Name: name, Reason: "it is reserved for dead letters"}
	}
	return r.validTopic(name)
}

// SanitizeTopic replaces each invalid character with an underscore. It is for table topics only: a row's value in an
// outbox topic is never rewritten.
func SanitizeTopic(s string) string {
	return strings.Map(func(r rune) rune {
		if naming.TopicAllows(r) {
			return r
		}
		return '_'
	}, s)
}

// TableTopics compiles topics.table, a template over {prefix}, {schema} and {table}. Names with characters that are
// invalid in a topic name are transliterated; see naming.TopicSegment.
func TableTopics(source, prefix string) (func(schema, table string) string, error) {
	return tableTopics(source, prefix, naming.TopicSegment)
}

// PlainTableTopics is like TableTopics, but replaces invalid characters with underscores, as Debezium and earlier
// releases do. Two tables may then map to the same topic.
func PlainTableTopics(source, prefix string) (func(schema, table string) string, error) {
	return tableTopics(source, prefix, func(name string) string { return name })
}

func tableTopics(source, prefix string, word func(string) string) (func(schema, table string) string, error) {
	t, err := naming.ParseFixedTemplate(source, "prefix", "schema", "table")
	if err != nil {
		return nil, fmt.Errorf("template %q: %w", source, err)
	}
	return func(schema, table string) string {
		return SanitizeTopic(t.Expand(map[string]string{"prefix": prefix, "schema": word(schema),
			"table": word(table)}))
	}, nil
}

// KeepTopics wraps topic so that the tables in kept, by "schema.table", keep the topics listed there.
func KeepTopics(topic func(schema, table string) string, kept map[string]string) func(schema, table string) string {
	if len(kept) == 0 {
		return topic
	}
	return func(schema, table string) string {
		if name, ok := kept[schema+"."+table]; ok {
			return name
		}
		return topic(schema, table)
	}
}
