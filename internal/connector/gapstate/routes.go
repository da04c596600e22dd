package gapstate

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// UseRoutes records how the outboxes choose their topics. Call it before UseEntries.
func (s *State) UseRoutes(cp checkpoint.Checkpoint, o router.Options, now time.Time) {
	var routes []string
	for _, entry := range o.Outbox {
		routes = append(routes, hashRoute(entry, o.Prefix))
	}
	isOlder := s.Entries == "" // an older release has recorded no routes
	isGone := func(route string) bool { return !slices.Contains(routes, route) }
	if slices.ContainsFunc(s.Routes, isGone) || isOlder && len(routes) > 0 && !fitsTopics(o, EventTopics(cp, o)) {
		s.Rerouted = now
	}
	s.Routes = routes
}

// hashRoute returns a hash of an entry's name, and of the settings that its topics depend on.
func hashRoute(entry outbox.Options, prefix string) string {
	start, whole := entry.TopicStart(prefix)
	settings := []any{entry.Schema, entry.Table, entry.Prefix, start}
	if !whole {
		settings = append(settings, strings.ReplaceAll(entry.Topic, "{prefix}", prefix), hashedEntryOf(entry).Route)
		for _, field := range slices.Sorted(maps.Keys(entry.Columns)) {
			// The default topic has the aggregate's type or the event's.
			if strings.HasSuffix(field, "type") || strings.Contains(entry.Topic+entry.Route.By, field) {
				settings = append(settings, field, entry.Columns[field])
			}
		}
	}
	return hashSettings(settings...)
}

// fitsTopics reports whether the event topics look as if these outboxes had chosen them: each topic fits an entry, and
// each entry a topic.
func fitsTopics(o router.Options, topics []string) bool {
	unexplained := slices.Clone(topics)
	for _, entry := range o.Outbox {
		start, whole := entry.TopicStart(o.Prefix)
		fits := func(topic string) bool { return topic == start || !whole && strings.HasPrefix(topic, start) }
		if len(topics) > 0 && !slices.ContainsFunc(topics, fits) {
			return false
		}
		unexplained = slices.DeleteFunc(unexplained, fits)
	}
	return len(unexplained) == 0
}

// EventTopics returns the topics that the connector has used for neither a table nor records of its own.
func EventTopics(cp checkpoint.Checkpoint, o router.Options) []string {
	topics := maps.Clone(cp.Partitions)
	for table, m := range cp.Members {
		delete(topics, m.Topic.Name)
		if schema, name, _ := strings.Cut(table, "."); m.Topic.Name == "" && !m.Outbox { // it is not captured any more
			delete(topics, o.TableTopic(schema, name))
		}
	}
	for _, topic := range append(o.Notices.Topics(), o.DeadLetterTopic, o.MessageTopic) {
		delete(topics, topic)
	}
	return slices.Collect(maps.Keys(topics))
}
