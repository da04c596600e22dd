package survey

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
)

// knownTopics holds the topics that a checkpoint knows. A member's topic without an ID did not exist when it was
// stored, unless the brokers have no IDs.
type knownTopics map[checkpoint.Topic]bool

// anyID is for a table whose topic the checkpoint does not name, as after an older release or a short run.
const anyID = "*"

func knownTopicsOf(cp checkpoint.Checkpoint, topicOf func(schema, table string) string) knownTopics {
	known := knownTopics{}
	assume := func(table string) {
		schema, name, _ := strings.Cut(table, ".")
		known[checkpoint.Topic{Name: topicOf(schema, name), ID: anyID}] = true
	}
	for table, m := range cp.Members {
		if m.Topic.Name != "" {
			known[m.Topic] = true
		} else if checkpoint.IsCaptured(m) && !m.Outbox {
			assume(table)
		}
	}
	for _, progress := range cp.Tables {
		if _, isMember := cp.Members[progress.Table]; !isMember {
			assume(progress.Table)
		}
	}
	return known
}

func (k knownTopics) has(topic, id string) bool {
	return k[checkpoint.Topic{Name: topic, ID: id}] || k[checkpoint.Topic{Name: topic, ID: anyID}]
}

// findUnreadTopics notes the topics of the tables whose rows are not read. They are used with any cleanup.policy,
// because no read would replace the changes that are dropped while such a table is set aside. A first start is refused
// instead, which drops nothing.
func (s *Surveyor) findUnreadTopics(v *Result, tables []replication.Table) {
	unread := map[string]bool{}
	for _, t := range tables {
		if !s.wantsRows(t) && !v.isFirstStart() {
			unread[s.TableTopic(t.Schema, t.Name)] = true
		}
	}
	s.topics.unread.Store(&unread)
}

func (v *Result) isFirstStart() bool { return !v.in.Streaming && v.in.Checkpoint.IsZero() }

// KnowsTopic implements kafka.TopicSpec.IsKnown for the checkpoint of the last start, and for findUnreadTopics. Any
// goroutine may call it.
func (s *Surveyor) KnowsTopic(topic, id string) bool {
	if unread := s.topics.unread.Load(); unread != nil && (*unread)[topic] {
		return true
	}
	known := s.topics.known.Load()
	return known == nil || known.has(topic, id)
}

// waitsForTopic reports whether the stream waits for a refused topic. An uncompacted one is empty, and needs a read of
// the table anyway. But if it replaces a topic that had records, no read would bring the deletes that were dropped.
func (s *Surveyor) waitsForTopic(a SetAside, topic string) bool {
	if !a.isUncompacted() {
		return true
	}
	written := s.topics.written.Load()
	return written != nil && (*written)[topic] > 0
}

// isUncompacted reports whether the table waits for kafka.ErrUncompacted to be fixed.
func (a SetAside) isUncompacted() bool {
	return a.refusal != nil && errors.Is(a.refusal, kafka.ErrUncompacted)
}

// refuseUncompacted refuses a first start with such tables. Nothing is running yet that a refusal could interrupt.
func (v *Result) refuseUncompacted(found []SetAside) error {
	if !v.isFirstStart() {
		return nil
	}
	return joinUncompacted(found)
}

// RefuseUncompacted returns the refusals of the empty topics that get no rows until they are compacted.
func (r *SetAsideList) RefuseUncompacted() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	found := r.listLocked()
	for _, oid := range slices.Sorted(maps.Keys(r.blocked)) {
		found = append(found, r.blocked[oid])
	}
	return joinUncompacted(found)
}

func joinUncompacted(found []SetAside) error {
	var refusals []error
	seen := map[string]bool{} // tables can share a topic
	for _, a := range found {
		if a.isUncompacted() && !seen[a.Reason] {
			refusals, seen[a.Reason] = append(refusals, a.refusal), true
		}
	}
	return errors.Join(refusals...)
}
