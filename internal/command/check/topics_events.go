package check

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router/outbox"
)

// eventDestination returns the topic of an outbox, or a name like those of its topics. It is empty if they have no
// common prefix.
func eventDestination(entry outbox.Options, prefix string) string {
	name, whole := entry.TopicStart(prefix)
	if name == "" || whole {
		return name
	}
	return name + probeSuffix
}

// specifyEventTopics gives the destinations of events the settings that a run would create them with. It returns the
// destinations that must keep every record.
func (k *cluster) specifyEventTopics() (complete map[string]bool) {
	o, spec := k.o.Survey.Router, k.o.Topics
	complete = map[string]bool{o.DeadLetterTopic: true, o.MessageTopic: true}
	k.o.Topics.Overrides = map[string]kafka.TopicSpec{}
	for _, entry := range o.Outbox {
		name, own := eventDestination(entry, o.Prefix), spec.ForEvents(&entry)
		k.o.Topics.Overrides[name], complete[name] = own, !kafka.Compacts(own.Config)
	}
	maps.Copy(k.o.Topics.Overrides, spec.Overrides)
	return complete
}

// checkOwnACLs is for a prefix of event topics that no ACL covers, and whose topics an operator creates. Each may then
// have its own ACL. It returns how grave the missing one is, and whether the script should grant it.
func (k *cluster) checkOwnACLs(ctx context.Context, prefix string) (status string, scripted bool) {
	listed, err := kafka.ListAll(ctx, k.client)
	if k.failed(err) {
		return Warning, false
	}
	names := slices.DeleteFunc(listed.Names(), func(name string) bool { return !strings.HasPrefix(name, prefix) })
	if len(names) == 0 {
		return Warning, true
	}
	topics, err := k.describe(ctx, names)
	if k.failed(err) {
		return Warning, false
	}
	denied := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return topics[name].needs(false) == nil })
	if len(denied) == len(names) {
		return Problem, true
	}
	if len(denied) > 0 { // they may be another application's
		k.add("some-event-topics-denied", Warning, "not authorized to send events to these topics: %s", list(denied)).
			Remedy = "allow Write, Describe and DescribeConfigs on those that this connector's events go to"
	}
	return Warning, false
}

func (k *cluster) checkCompaction(name string, t topic) {
	if !kafka.Compacts(t.config) {
		return
	}
	if !t.exists { // the broker's default
		k.add("complete-topic-would-be-compacted", Warning,
			"topic %s would be compacted: %s", displayName(name), kafka.CompactionRisk).
			Remedy = "set cleanup.policy: delete under topics.config"
		return
	}
	f := k.addAbout("complete-topic-compacted", name, Warning, "topic %s is compacted: %s", name, kafka.CompactionRisk)
	f.Fix, f.setsPolicy = k.alter(name, "cleanup.policy=delete"), true
}

// checkTemplatedTopics warns about the compacted topics that an outbox's template may choose, except the destinations.
func (k *cluster) checkTemplatedTopics(ctx context.Context, destinations map[string]int) {
	o := k.o.Survey.Router
	o.Outbox = slices.DeleteFunc(slices.Clone(o.Outbox), func(outbox outbox.Options) bool {
		return kafka.Compacts(k.o.Topics.ForEvents(&outbox).Config)
	})
	names, err := kafka.NewTopics(k.client).WithOutboxPrefix(ctx, o)
	if k.failed(err) {
		return
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		_, known := destinations[name]
		return known || name == o.CheckpointTopic
	})
	for chunk := range slices.Chunk(names, 500) {
		topics, err := k.describe(ctx, chunk)
		if k.failed(err) {
			return
		}
		for _, name := range chunk {
			k.checkCompaction(name, topics[name])
		}
	}
}
