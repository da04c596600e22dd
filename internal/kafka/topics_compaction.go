package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router"
)

// Content is what tables write to a topic. It decides whether topics.compact-after applies.
type Content int

// The kinds of Content.
const (
	NoKnownRows Content = iota
	KeyedRows           // the last record of a key makes the earlier ones needless
	KeylessRows         // none has a key
	MixedRows           // of several sources, and compaction would remove a record that one of them needs
)

// Kafka's cleaner skips each segment with a record younger than MinCompactionLag, so that alone keeps every change,
// tombstones included. Without MaxCompactionLag it waits until half of a log is new, and a deleted row can stay for
// years. deleteRetention counts from a tombstone's first cleaning. It is the time that a new consumer has to get from
// an old row to its tombstone. Kafka rejects a minimum lag above the maximum.
const (
	MinCompactionLag = "min.compaction.lag.ms"
	MaxCompactionLag = "max.compaction.lag.ms"
	deleteRetention  = "delete.retention.ms"
)

// week is the default of topics.compact-after, and the lowest MaxCompactionLag that MSK Express accepts.
const week = 7 * 24 * time.Hour

// CompactionSettings names the settings that topics.compact-after supplies.
func CompactionSettings() []string {
	return []string{cleanupPolicy, MinCompactionLag, MaxCompactionLag, deleteRetention}
}

// Content returns what is known about a topic's records.
func (s TopicSpec) Content(topic string) Content {
	if s.ContentOf == nil {
		return NoKnownRows
	}
	return s.ContentOf(topic)
}

// WithFirstRow returns the settings for a topic that a table's row needs now. The last survey may be older than the
// table or its key.
func (s TopicSpec) WithFirstRow(topic string, keyed bool) TopicSpec {
	content := s.Content(topic)
	if keyed && content != MixedRows {
		content = KeyedRows
	} else if content == NoKnownRows {
		content = KeylessRows
	}
	s.ContentOf = func(string) Content { return content }
	return s
}

// forContent applies CompactAfter. Each entry of Config takes precedence, except compaction for rows without a key.
func (s TopicSpec) forContent(content Content) TopicSpec {
	if s.CompactAfter == 0 {
		return s.withMaxLag()
	}
	if content == KeylessRows {
		return s.Uncompacted()
	}
	declined := s.Config[cleanupPolicy] != "" && !Compacts(s.Config)
	if content != KeyedRows || declined {
		return s
	}
	lag := s.CompactAfter.Milliseconds()
	config := map[string]string{cleanupPolicy: "compact", deleteRetention: strconv.FormatInt(lag, 10)}
	if limit, err := strconv.ParseInt(s.Config[MaxCompactionLag], 10, 64); err == nil {
		lag = min(lag, limit)
	}
	config[MinCompactionLag] = strconv.FormatInt(lag, 10)
	maps.Copy(config, s.Config)
	s.Config = config
	return s.withMaxLag()
}

// withMaxLag limits how long a compacted topic keeps what is deleted, unless Config does.
func (s TopicSpec) withMaxLag() TopicSpec {
	if !Compacts(s.Config) || s.Config[MaxCompactionLag] != "" {
		return s
	}
	s.suppliedLag = 2 * cmp.Or(s.CompactAfter, week).Milliseconds()
	if least, err := strconv.ParseInt(s.Config[MinCompactionLag], 10, 64); err == nil {
		s.suppliedLag = max(s.suppliedLag, least)
	}
	s.Config = maps.Clone(s.Config)
	s.Config[MaxCompactionLag] = strconv.FormatInt(s.suppliedLag, 10)
	return s
}

// creationError explains why Kafka has rejected a topic. It names the settings that the file does not show.
func (s TopicSpec) creationError(t kadm.CreateTopicResponse) error {
	err := topicError("create", t.Topic, t.Err, t.ErrMessage)
	supplied := s.CompactAfter > 0 && s.Content(t.Topic) == KeyedRows && Compacts(s.Config)
	if refusal, ok := errors.AsType[*checkpoint.Refusal](err); ok && supplied && settingRejected(t.Err) {
		refusal.Remedy = fmt.Sprintf("topics.compact-after sets %s: if Kafka rejects one of them, write an allowed "+
			"value under topics.config, or write topics.compact-after: 0s; otherwise %s",
			strings.Join(CompactionSettings(), ", "), refusal.Remedy)
	}
	return err
}

// lackingCompaction returns the topics in use that would keep their keys if they were created now, in no fixed order.
func (c *Topics) lackingCompaction(spec TopicSpec) (names []string) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for name, t := range c.topics {
		if t.lacksCompaction(spec) {
			names = append(names, name)
		}
	}
	return names
}

func (t *topicState) lacksCompaction(spec TopicSpec) bool {
	if t.policy.KeepsKeys() || spec.Content(t.Name) != KeyedRows {
		return false
	}
	wanted := PolicyOf(spec.For(t.Name).Config)
	if t.Compacted {
		return wanted.KeepsKeys()
	}
	return wanted.Compacts()
}

// compactionWarnings names the topics that were altered, or are older than topics.compact-after or their table's key.
func (c *Topics) compactionWarnings(spec TopicSpec) []string {
	names := c.lackingCompaction(spec)
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf("topics of tables with a key are not compacted (%s): a new consumer lacks the rows "+
		"that retention removes; walrelay check --fix=kafka prints the commands that compact them; to keep them as "+
		"they are, write cleanup.policy: delete under topics.config or topics.overrides", listTopics(names))}
}

// KeepsKeys reports whether a topic was compacted and had no retention when Ensure added it.
func (c *Topics) KeepsKeys(name string) (keeps, known bool) {
	t := c.state(name)
	return t != nil && t.policy.KeepsKeys(), t != nil
}

// IsCompacted asks Kafka about a topic, and does not add it to the topic cache.
func (c *Topics) IsCompacted(ctx context.Context, name string) (bool, error) {
	t := &topicState{Topic: router.Topic{Name: name}}
	err := c.describe(ctx, []foundTopic{{topic: t}})
	return t.Compacted, err
}
