package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

const cleanupPolicy = "cleanup.policy"

// Compacts reports whether a topic's settings include compaction.
func Compacts(config map[string]string) bool {
	return strings.Contains(config[cleanupPolicy], "compact")
}

// Uncompacted returns the settings for events, messages and dead letters. Each of those records counts, and compaction
// would keep only the last one of a key.
func (s TopicSpec) Uncompacted() TopicSpec {
	s.CompactAfter = 0
	if Compacts(s.Config) {
		s.Config = maps.Clone(s.Config)
		s.Config[cleanupPolicy] = "delete"
	}
	return s
}

// ForEvents returns the settings for the topics of an outbox. They include compaction only if the settings of its
// table ask for it.
func (s TopicSpec) ForEvents(entry *outbox.Options) TopicSpec {
	o, ok := glob.Lookup(s.Outboxes, entry.Schema+"."+entry.Table)
	if !ok || entry.Table == "" {
		return s.Uncompacted()
	}
	s.Partitions, s.ReplicationFactor, s.Config = o.Partitions, o.ReplicationFactor, o.Config
	s.CompactAfter = 0
	return s
}

// Compacted is the id of the risk that CompactionRisk explains.
const Compacted problem.ID = "complete-topic-compacted"

// CompactionRisk explains what is wrong with a compacted topic of events, messages or dead letters.
const CompactionRisk = "Kafka keeps only the last record of each key and deletes the earlier ones, read or not"

// EventTopics adds the topics of events to a Topics. It limits how many of them rows can create, and warns about those
// that are compacted. Only SetExpiring, Warnings and Creating are safe for concurrent use.
type EventTopics struct {
	// OnUse, if not nil, is called with each topic that Ensure finds for an event.
	OnUse func(name, id string)
	// EventsWait means that no event goes to a compacted topic unasked, so Ensure need not warn.
	EventsWait bool

	catalog *Topics
	spec    TopicSpec
	prefix  string // {prefix}
	log     zerolog.Logger
	chosen  map[string]bool       // the topics in use whose names come from templates and routes
	ahead   map[string]*lookAhead // by the fixed start of a template

	mu        sync.Mutex
	count     int
	compacted []string
	expiring  map[string]bool // see SetExpiring
}

// NewEventTopics returns an EventTopics. earlier lists the topics that were written before, except those of tables.
func NewEventTopics(
	catalog *Topics, spec TopicSpec, o router.Options, earlier []string, log zerolog.Logger,
) *EventTopics {
	e := &EventTopics{
		catalog: catalog, spec: spec, prefix: o.Prefix, log: log,
		chosen: map[string]bool{}, ahead: map[string]*lookAhead{}, expiring: map[string]bool{},
	}
	fixed := append(o.Notices.Topics(), o.DeadLetterTopic, o.MessageTopic, o.CheckpointTopic)
	var starts []string
	for _, entry := range o.Outbox {
		if start, whole := entry.TopicStart(o.Prefix); whole {
			fixed = append(fixed, start)
		} else {
			starts = append(starts, start)
		}
	}
	for _, name := range earlier {
		if beginsWithAny(name, starts) && !slices.Contains(fixed, name) {
			e.chosen[name] = true
		}
	}
	e.count = len(e.chosen)
	return e
}

// WithOutboxPrefix lists the topics that begin like the topic template of an outbox. It stands in for a checkpoint's
// list of topics. A template that begins with a field has none, because it would claim every topic of the cluster.
func (c *Topics) WithOutboxPrefix(ctx context.Context, o router.Options) ([]string, error) {
	var starts []string
	for _, entry := range o.Outbox {
		if start, whole := entry.TopicStart(o.Prefix); start != "" && !whole {
			starts = append(starts, start)
		}
	}
	if len(starts) == 0 {
		return nil, nil
	}
	listed, err := ListAll(ctx, c.cl)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(listed.Names(), func(name string) bool { return !beginsWithAny(name, starts) }), nil
}

func beginsWithAny(name string, starts []string) bool {
	return slices.ContainsFunc(starts, func(start string) bool { return strings.HasPrefix(name, start) })
}

// Ensure is like Topics.Ensure for a topic that the router misses. entry is the outbox whose event needs it, or nil for
// any other record. At the limit, Ensure creates no topic for a template and returns a *router.AbsentTopicError.
func (e *EventTopics) Ensure(ctx context.Context, name string, entry *outbox.Options) error {
	if entry == nil {
		return e.catalog.Ensure(ctx, []string{name}, e.spec)
	}
	spec := e.spec.ForEvents(entry)
	start, fixed := entry.TopicStart(e.prefix)
	counts := !fixed && !e.chosen[name]
	limited := counts && spec.Create && spec.MaxOutboxTopics > 0 && len(e.chosen) >= spec.MaxOutboxTopics
	spec.Create = spec.Create && !limited
	err := e.ensureChosen(ctx, name, start, spec)
	if absent, ok := errors.AsType[*router.AbsentTopicError](err); ok && limited {
		return &router.AbsentTopicError{Refusal: &checkpoint.Refusal{
			What: fmt.Sprintf("topic %s does not exist, and events already use the %d topics of "+
				"topics.max-outbox-topics", name, spec.MaxOutboxTopics),
			Risk:   "rows could create any number of topics",
			Remedy: "correct the row's column, or raise the limit, or run: " + absent.Create,
		}}
	}
	if err != nil {
		return err
	}
	if e.OnUse != nil {
		e.OnUse(name, e.catalog.ID(name))
	}
	if counts {
		e.add(name)
	}
	if !e.EventsWait && !Compacts(spec.Config) {
		e.WarnIfCompacted(name)
	}
	return nil
}

// add counts a topic, and logs when the count reaches a tenth of the limit, and the limit.
func (e *EventTopics) add(name string) {
	e.chosen[name] = true
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count = len(e.chosen)
	if w := e.countWarning(); w != "" && (e.count == e.warnFrom() || e.count == e.spec.MaxOutboxTopics) {
		e.log.Warn().Str("topic", name).Msg(w)
	}
}

func (e *EventTopics) warnFrom() int { return (e.spec.MaxOutboxTopics + 9) / 10 }

// countWarning needs e.mu.
func (e *EventTopics) countWarning() string {
	limit := e.spec.MaxOutboxTopics
	if !e.spec.Create || limit == 0 || e.count < e.warnFrom() {
		return ""
	}
	return fmt.Sprintf("outbox events use %d topics, and topics.max-outbox-topics is %d: at that limit, an event for "+
		"a new topic cannot be delivered; check the topic template, or raise the limit", e.count, limit)
}

// WarnIfCompacted warns if a topic that was ensured is compacted.
func (e *EventTopics) WarnIfCompacted(name string) {
	if t := e.catalog.Lookup(name); t == nil || !t.Compacted {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !slices.Contains(e.compacted, name) {
		e.compacted = append(e.compacted, name)
		e.log.Warn().Str("topic", name).Msg("topic is compacted: " + CompactionRisk + "; set cleanup.policy=delete")
	}
}

// SetExpiring records whether retention shortens a topic that must only be compacted.
func (e *EventTopics) SetExpiring(name string, expires bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if expires {
		e.expiring[name] = true
	} else {
		delete(e.expiring, name)
	}
}

// Warnings returns the current warnings about topics, also those of tables, for the status.
func (e *EventTopics) Warnings() []problem.Problem {
	warnings := problem.ID("topic-compaction-differs").Warnings(e.catalog.compactionWarnings(e.spec)...)
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.expiring) > 0 {
		text := fmt.Sprintf("retention removes records from topics that must only be compacted (%s); set "+
			"cleanup.policy=compact on them (without it on the checkpoint topic, a connector that streams cannot start)",
			listTopics(slices.Sorted(maps.Keys(e.expiring))))
		warnings = append(warnings, problem.ID("topic-compaction-differs").Warnings(text)...)
	}
	if len(e.compacted) > 0 {
		text := fmt.Sprintf("topics of events, messages or dead letters are compacted (%s): %s; "+
			"set cleanup.policy=delete on them and restart", listTopics(e.compacted), CompactionRisk)
		warnings = append(warnings, Compacted.Warnings(text)...)
	}
	return append(warnings, problem.ID("event-topics-near-limit").Warnings(e.countWarning())...)
}

// Creating describes the topics that are being created, for the status. It is empty if there are none.
func (e *EventTopics) Creating() []string {
	if names := e.catalog.creating.Load(); names != nil {
		return []string{"Kafka, which is creating topics: " + listTopics(*names)}
	}
	return nil
}
