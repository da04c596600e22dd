package topicwatch

import (
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// Roles finds out what a connector writes to a topic.
type Roles struct {
	Router     router.Options
	Spec       kafka.TopicSpec
	Checkpoint string   // the checkpoint topic; empty for a connector that polls without one
	Outboxes   []string // tables and patterns
	Captured   func() map[string]int64
	Members    map[string]checkpoint.Member // those with a key may be left out, once Captured has them
	// Resend, if not nil, replaces the remedy for a deleted event topic, which needs the WAL.
	Resend func(entries []outbox.Options) (remedy, command string)
}

// withCheckpoint returns names after the checkpoint topic, if there is one.
func (r Roles) withCheckpoint(names []string) []string {
	if r.Checkpoint == "" {
		return names
	}
	return append([]string{r.Checkpoint}, names...)
}

// common returns the topics that belong to no table or outbox. The name of one that is not configured is empty.
func (r Roles) common() []string {
	return append(r.Router.Notices.Topics(), r.Router.DeadLetterTopic, r.Router.MessageTopic)
}

// table returns the first table whose rows go to a topic, or "". After short runs, a table may lack its member, or the
// member its topic.
func (r Roles) table(topic string) (first string) {
	for _, table := range slices.AppendSeq(slices.Collect(maps.Keys(r.Members)), maps.Keys(r.Captured())) {
		if first != "" && table > first {
			continue
		}
		isOutbox := r.Members[table].Outbox || glob.Any(r.Outboxes, table)
		if schema, name, _ := strings.Cut(table, "."); !isOutbox && r.Router.TableTopic(schema, name) == topic {
			first = table
		}
	}
	return first
}

func (r Roles) isKeyless(table, topic string) bool {
	return checkpoint.HasNoKey(r.Members[table]) || r.Spec.Content(topic) == kafka.KeylessRows
}

// entries returns the outboxes that can choose a topic. A template that begins with a field can choose any.
func (r Roles) entries(topic string) []outbox.Options {
	return slices.DeleteFunc(slices.Clone(r.Router.Outbox), func(entry outbox.Options) bool {
		start, whole := entry.TopicStart(r.Router.Prefix)
		if whole {
			return topic != start
		}
		return !strings.HasPrefix(topic, start)
	})
}

// hasEvents reports whether a topic in the checkpoint belongs to one of today's outboxes. recorded means that it is
// known to have had events. Older releases, and brokers without topic IDs, have left no such record.
func (r Roles) hasEvents(topic string, recorded bool) bool {
	return slices.ContainsFunc(r.entries(topic), func(entry outbox.Options) bool {
		start, _ := entry.TopicStart(r.Router.Prefix)
		return recorded || start != ""
	})
}

// mayMoveKeys reports whether the partition of a topic's records may depend on the number of partitions. It does not
// if events name their partitions, or with partition-hash: java.
func (r Roles) mayMoveKeys(topic string) bool {
	if schema, name, isTable := strings.Cut(r.table(topic), "."); isTable {
		return r.Router.Overrides == nil || r.Router.Overrides(schema, name).JavaPartitions == 0
	}
	isOwn := topic == r.Checkpoint || slices.Contains(r.common(), topic)
	return isOwn || slices.ContainsFunc(r.entries(topic), func(e outbox.Options) bool { return e.Partition == "" })
}

// needsCompaction reports whether a topic must have cleanup.policy=compact. It is false if the survey knows the topic's
// rows, because the topic cache warns about those.
func (r Roles) needsCompaction(topic string) bool {
	if topic == r.Checkpoint {
		return true
	}
	if r.Spec.Content(topic) != kafka.NoKnownRows || slices.Contains(r.common(), topic) {
		return false
	}
	entries := r.entries(topic)
	if len(entries) == 0 {
		return kafka.PolicyOf(r.Spec.For(topic).Config).KeepsKeys()
	}
	expires := func(e outbox.Options) bool { return !kafka.PolicyOf(r.Spec.ForEvents(&e).Config).KeepsKeys() }
	return !slices.ContainsFunc(entries, expires)
}
