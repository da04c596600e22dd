package wiring

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

type (
	topicFunc   = func(schema, table string) string
	compileFunc = func(template, prefix string) (topicFunc, error)
)

// tableTopics returns the names of the tables' topics and the settings of new topics. replayPrefix, if set, moves them
// away from the live topics.
func tableTopics(c config.Config, replayPrefix string) (topicFunc, kafka.TopicSpec, error) {
	topicOf, err := routedTopicNames(c, replayPrefix, topicCompiler(c.Format))
	if err != nil {
		return nil, kafka.TopicSpec{}, err
	}
	spec := topicSpec(c.Topics)
	spec.MaxOutboxTopics, spec.CompactAfter = c.Topics.MaxOutboxTopics, c.Topics.CompactAfter.Std()
	spec.Overrides, spec.Outboxes = map[string]kafka.TopicSpec{}, map[string]kafka.TopicSpec{}
	outboxes := c.OutboxIndex()
	for _, table := range slices.Sorted(maps.Keys(c.Topics.Overrides)) {
		if outboxes.Any(table) {
			own := topicSpec(c.Topics.For(table))
			if !kafka.Compacts(c.Topics.Overrides[table].Config) {
				own = own.Uncompacted()
			}
			spec.Outboxes[table] = own
			continue
		}
		if glob.IsPattern(table) {
			spec.Matched = &sync.Map{}
			continue
		}
		schema, name, _ := strings.Cut(table, ".")
		topic, own := topicOf(schema, name), topicSpec(c.Topics.With(c.Topics.Override(table)))
		if other, shared := spec.Overrides[topic]; shared && !reflect.DeepEqual(other, own) {
			return nil, spec, fmt.Errorf("topics.overrides.%s: another entry has different settings for topic %s; "+
				"write the same settings in both", table, topic)
		}
		spec.Overrides[topic] = own
	}
	for _, template := range []string{c.DeadLetter.Topic, c.Topics.Message} {
		if kafka.Compacts(spec.Config) {
			topic := strings.ReplaceAll(template, "{prefix}", c.Topics.Prefix)
			spec.Overrides[topic] = topicSpec(c.Topics).Uncompacted()
		}
	}
	if spec.Matched == nil {
		return topicOf, spec, nil
	}
	return func(schema, table string) string { // every topic is named before it is created
		topic, name := topicOf(schema, table), schema+"."+table
		if _, covered := glob.Lookup(c.Topics.Overrides, name); covered {
			spec.Matched.LoadOrStore(topic, topicSpec(c.Topics.With(c.Topics.Override(name))))
		}
		return topic
	}, spec, nil
}

func topicSpec(t config.Topics) kafka.TopicSpec {
	return kafka.TopicSpec{
		Create: t.Create, Config: t.Config,
		Partitions: int32(t.Partitions), ReplicationFactor: int16(t.ReplicationFactor),
	}
}

// topicCompiler returns the compiler of topic templates. With types debezium, it gives the names that Debezium would.
func topicCompiler(f config.Format) compileFunc {
	if f.Types == config.TypesDebezium {
		return router.PlainTableTopics
	}
	return router.TableTopics
}

// routedTopicNames is like topicNames, but with topics.routes.
func routedTopicNames(c config.Config, replayPrefix string, compile compileFunc) (topicFunc, error) {
	topicOf, err := topicNames(c.Topics, replayPrefix, compile)
	if err != nil {
		return nil, err
	}
	rs, err := compileRoutes(c, replayPrefix)
	return rs.before(topicOf), err
}

// topicNames compiles topics.table and the names in topics.overrides.
func topicNames(t config.Topics, replayPrefix string, compile compileFunc) (topicFunc, error) {
	if replayPrefix != "" {
		t.Table, t.Prefix = withPrefix(t.Table), replayPrefix
	}
	topicOf, err := compile(t.Table, t.Prefix)
	if err != nil {
		return nil, fmt.Errorf("topics.table: %w", err)
	}
	named := map[string]topicFunc{}
	for entry, o := range t.Overrides {
		if o.Topic == "" {
			continue
		}
		if named[entry], err = topicNames(t.For(entry), replayPrefix, compile); err != nil {
			return nil, err
		}
	}
	return func(schema, table string) string {
		if own, ok := glob.Lookup(named, schema+"."+table); ok {
			return own(schema, table)
		}
		return topicOf(schema, table)
	}, nil
}

// withPrefix prepends {prefix} to a template that lacks it.
func withPrefix(template string) string {
	if strings.Contains(template, "{prefix}") {
		return template
	}
	return "{prefix}." + template
}

// MoveTopics gives the topics of a replay their own prefix, away from the live ones.
func MoveTopics(o *connector.Spec, c config.Config, prefix string) (err error) {
	fixed := func(t string) string { return strings.ReplaceAll(withPrefix(t), "{prefix}", prefix) }
	if o.Router.TableTopic, o.Topics, err = tableTopics(c, prefix); err != nil {
		return &connector.UsageError{Err: err}
	}
	o.Router.TableTopic = connector.ByRoot(o.Families, o.Router.TableTopic)
	o.Router.MessageTopic, o.Router.DeadLetterTopic = fixed(c.Topics.Message), fixed(c.DeadLetter.Topic)
	o.Router.TopicPrefix = prefix
	return nil
}

// EventTopicGlobs returns a glob for each outbox. It has * for the parts of the topic that depend on the event.
func EventTopicGlobs(c config.Config) map[string]string {
	globs := map[string]string{}
	for _, o := range c.Outbox {
		schema, table := "*", "*"
		if glob.IsPattern(o.Table) {
			schema, table = "{schema}", "{table}" // tail fills them in
		}
		entry := outbox.Options{Topic: o.Topic, Route: outbox.RouteOptions{Replacement: o.Route.Replacement}}
		globs[cmp.Or(o.Table, o.Prefix)] = entry.TopicGlob(c.Topics.Prefix, schema, table)
	}
	return globs
}
