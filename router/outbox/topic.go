package outbox

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/replication"
)

// topicEntry is a cached topic name and its validation result.
type topicEntry struct {
	name string
	err  error
}

// maxCachedTopics limits the topic name cache. Otherwise a template over the event id would cache every row. A full
// cache is cleared.
const maxCachedTopics = 4096

// maxTopicLength is Kafka's limit for a topic's name
// (org.apache.kafka.common.internals.Topic).
const maxTopicLength = 249

const defaultTopicStart = "outbox.event."

// TopicStart returns the text that all topics of an outbox begin with, and whether that is the whole name. prefix is
// the value of {prefix}.
func (o Options) TopicStart(prefix string) (start string, whole bool) {
	pattern := strings.ReplaceAll(o.Topic, "{prefix}", prefix)
	if !o.Route.IsZero() {
		pattern = o.Route.Replacement
	}
	if pattern == "" {
		return defaultTopicStart, false
	}
	if i := strings.IndexAny(pattern, `{$\`); i >= 0 {
		return pattern[:i], false
	}
	return pattern, true
}

// topicField matches a field of a topic's template, or a group in a route's replacement.
var topicField = regexp.MustCompile(`\$?\{[^}]*\}|\$\d+`)

// TopicGlob returns a glob for the topics of an outbox, with * for each part that depends on the row. The arguments are
// the values of the fields with their names. Publications store the result for "*" and "*", so that must not change.
func (o Options) TopicGlob(prefix, schema, table string) string {
	template := strings.ReplaceAll(o.Topic, "{prefix}", prefix)
	names := map[string]string{"{schema}": schema, "{table}": table}
	return topicField.ReplaceAllStringFunc(cmp.Or(o.Route.Replacement, template, defaultTopicStart+"*"),
		func(field string) string { return cmp.Or(names[field], "*") })
}

// defaultTopic sets the topic to outbox.event.{aggregate_type}, or to outbox.event.{event_type} if there is no
// aggregate type. For messages that is decided per row. It uses the fields' columns, not their names, because
// `columns:` may override a column of the same name.
func (p *Plan) defaultTopic() {
	of := func(f eventField, name string) *rowTemplate {
		return &rowTemplate{
			source: defaultTopicStart + "{" + name + "}",
			parts:  []templatePart{{literal: defaultTopicStart, column: -1}, {column: p.fields[f], name: name}},
		}
	}
	p.topic = of(fieldType, "event_type")
	if p.fields[fieldAggregateType] >= 0 {
		if p.source.isMessage() {
			p.topicWithoutAggregate = p.topic
		}
		p.topic = of(fieldAggregateType, "aggregate_type")
	}
}

// applyTopicPrefix replaces {prefix} in the topic with a replay's prefix, or prepends it if there is no {prefix}.
func (p *Plan) applyTopicPrefix(o *Options) error {
	front := p.env.TopicPrefix + "."
	if p.route != nil {
		p.route.replacement = slices.Insert(p.route.replacement, 0, replacePart{literal: front, group: -1})
		return nil
	}
	if o.Topic != "" {
		scope := p.scope()
		scope.constants["prefix"] = p.env.TopicPrefix
		moved, err := compileTopic(o.Topic, scope)
		if err != nil {
			return fmt.Errorf("topic: %w", err)
		}
		scope.constants["prefix"] = ""
		without, err := compileTopic(o.Topic, scope)
		if err != nil {
			return fmt.Errorf("topic: %w", err)
		}
		if !slices.EqualFunc(moved.parts, without.parts, func(a, b templatePart) bool {
			return a.literal == b.literal
		}) {
			p.topic = moved
			return nil
		}
	}
	for _, t := range []*rowTemplate{p.topic, p.topicWithoutAggregate} {
		if t != nil {
			t.parts = slices.Insert(t.parts, 0, templatePart{literal: front, column: -1})
		}
	}
	return nil
}

// appendTopic sets ev.Topic. It does not allocate for a cached name.
func (p *Plan) appendTopic(ev *Event, s *Scratch, row replication.Tuple) error {
	if p.route != nil {
		e := p.route.topicOf(p, row)
		ev.Topic = e.name
		return e.err
	}
	start := len(s.buf)
	topic := p.topic
	if p.topicWithoutAggregate != nil && row[p.fields[fieldAggregateType]].Kind != replication.ValueText {
		topic = p.topicWithoutAggregate
	}
	buf, empty := topic.appendTo(s.buf, row)
	// The name is copied to a string below, so release its space in the buffer.
	s.buf = buf[:start]
	name := buf[start:]
	if empty != "" {
		return &RowError{Reason: ReasonRoute, Detail: fmt.Sprintf(
			"field {%s} of the topic %q is NULL or empty; "+
				"fill the column, or give the template a default as in {%s|default:other}",
			empty, topic.source, empty)}
	}
	if len(name) > maxTopicLength {
		// Do not cache it: a payload column used as a topic may hold megabytes. Truncate it so that it fits the
		// dead letter's header.
		ev.Topic = truncateTopic(string(name))
		return p.checkTopic(string(name), topic.source)
	}
	if p.last.name != string(name) {
		p.last = p.lookUpTopic(name, topic.source)
	}
	ev.Topic = p.last.name
	return p.last.err
}

// FixedTopic returns the topic of all events, or "" if it depends on the row.
func (p *Plan) FixedTopic() string {
	if p.route != nil || p.topicWithoutAggregate != nil {
		return ""
	}
	name := ""
	for _, part := range p.topic.parts {
		if part.column >= 0 {
			return ""
		}
		name += part.literal
	}
	return name
}

// lookUpTopic returns the cache entry for name. A new name is validated and added.
func (p *Plan) lookUpTopic(name []byte, source string) topicEntry {
	if e, ok := p.topics[string(name)]; ok {
		return e
	}
	e := topicEntry{name: string(name)}
	e.err = p.checkTopic(e.name, source)
	if len(p.topics) >= maxCachedTopics {
		clear(p.topics)
	}
	p.topics[e.name] = e
	return e
}

// checkTopic returns a *RowError if name is invalid. source is the template or regex that produced it.
func (p *Plan) checkTopic(name, source string) error {
	err := p.env.ValidTopic(name)
	if err == nil && len(name) > maxTopicLength {
		err = fmt.Errorf("it has %d bytes, and Kafka allows %d", len(name), maxTopicLength)
	}
	if err == nil {
		return nil
	}
	maker := "topic template"
	if p.route != nil {
		maker = "route"
	}
	return &RowError{Reason: ReasonRoute, Detail: fmt.Sprintf(
		"topic name %s from %q: %s; correct the row's column, or the outbox's %s",
		quoteCut(name), source, cutText(err.Error()), maker)}
}

// truncateTopic shortens an invalid topic name for a dead letter's header.
func truncateTopic(name string) string {
	if len(name) <= maxTopicLength {
		return name
	}
	return strings.ToValidUTF8(name[:maxTopicLength], "")
}
