package survey

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// tableTopics names the topics of tables. Other goroutines may ask for names while the first survey runs.
type tableTopics struct {
	configured func(schema, table string) string
	kept       atomic.Pointer[map[string]string]        // by schema.table; nil before the first survey
	contents   atomic.Pointer[map[string]kafka.Content] // by topic; see Surveyor.TopicContent
	known      atomic.Pointer[knownTopics]              // see Surveyor.KnowsTopic
	written    atomic.Pointer[map[string]int32]         // see Surveyor.waitsForTopic
	unread     atomic.Pointer[map[string]bool]          // see Surveyor.findUnreadTopics
}

func (t *tableTopics) name(schema, table string) string {
	if kept := t.kept.Load(); kept != nil {
		return router.KeepTopics(t.configured, *kept)(schema, table)
	}
	return t.configured(schema, table)
}

// TableTopic returns a table's topic: the one that it keeps from an older release, or else the configured one.
func (s *Surveyor) TableTopic(schema, table string) string { return s.topics.name(schema, table) }

// KeptTopics returns the topics that tables keep from an older release. known is false before the first survey.
func (s *Surveyor) KeptTopics() (topics map[string]string, known bool) {
	if kept := s.topics.kept.Load(); kept != nil {
		return *kept, true
	}
	return nil, false
}

// keepTopics lets tables keep the topics that an older release named differently, because their rows are there.
// The first start after the upgrade decides this, and the checkpoint stores the result.
func (s *Surveyor) keepTopics(v *Result) {
	if s.topics.kept.Load() != nil {
		return
	}
	cp := v.in.Checkpoint
	var kept map[string]string
	switch {
	case cp.Bindings != nil:
		kept = maps.Clone(cp.Bindings.Topics)
		maps.DeleteFunc(kept, func(table, _ string) bool { // a fixed name under topics.overrides takes precedence
			schema, name, _ := strings.Cut(table, ".")
			return s.o.FormerTopic != nil && s.o.FormerTopic(schema, name) == s.topics.configured(schema, name)
		})
		for table, topic := range kept {
			s.o.Logger.Info().Str("table", table).Str("topic", topic).Msg(topicKept)
		}
	case cp.Members == nil && len(cp.Publications)+len(cp.Partitions)+len(cp.Tables) > 0: // a release without members
		kept = s.upgrade(v)
	}
	s.topics.kept.Store(&kept)
}

const topicKept = "table keeps its topic name from an older release"

// upgrade returns the topics that tables keep from a release without members, and warns about what consumers may
// notice. That release also drops the members when it runs after a newer one.
func (s *Surveyor) upgrade(v *Result) (kept map[string]string) {
	for _, o := range s.o.Router.Outbox {
		if o.JSONStrings {
			s.o.Logger.Warn().Str("table", o.Schema+"."+o.Table).Msg("event keys with emoji or control characters " +
				"are escaped differently than by the older release; their next events may be in another partition")
		}
	}
	if s.o.FormerTopic == nil {
		return nil
	}
	tables := slices.DeleteFunc(slices.Clone(v.Selected), s.isOutbox)
	kept = formerTopics(tables, v.in.Checkpoint.Partitions, s.topics.configured, s.o.FormerTopic)
	for _, t := range tables {
		if topic, ok := kept[t.String()]; ok {
			s.o.Logger.Warn().Stringer("table", t).Str("topic", topic).
				Str("unused_topic", s.topics.configured(t.Schema, t.Name)).Msg(topicKept)
		}
	}
	return kept
}

// formerTopics finds the tables that keep their former topic. It may have subscribers even if it has no record yet.
// If two tables map to one such name, it belongs to the older one, because the other could not be captured.
//
// A table that has also written to its current topic stays there: the older release ran only in between.
// capture.Planner.RefillTopics then reads it again.
func formerTopics(
	tables []replication.Table, written map[string]int32, now, former func(schema, table string) string,
) map[string]string {
	taken := map[string]bool{}
	for _, t := range tables {
		taken[now(t.Schema, t.Name)] = true
	}
	kept := map[string]string{}
	tables = slices.Clone(tables)
	slices.SortFunc(tables, func(a, b replication.Table) int { return cmp.Compare(a.OID, b.OID) })
	for _, t := range tables {
		topic := former(t.Schema, t.Name)
		if written[now(t.Schema, t.Name)] == 0 && !taken[topic] {
			kept[t.String()], taken[topic] = topic, true
		}
	}
	return kept
}
