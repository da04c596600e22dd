package survey

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// checkTopics finds tables that cannot use their topic. If two tables cannot share a topic, the later one is set aside.
func (s *Surveyor) checkTopics(ctx context.Context, v *Result) (found []SetAside, err error) {
	topics := map[string]int{}
	var tables []replication.Table
	for _, t := range v.Selected {
		if !s.isOutbox(t) {
			tables = append(tables, t)
			topics[s.o.Router.TableTopic(t.Schema, t.Name)]++
		}
	}
	shared := tablesWith(tables, func(t replication.Table) bool {
		return topics[s.o.Router.TableTopic(t.Schema, t.Name)] > 1
	})
	if len(shared) > 0 {
		if v.Keys, err = s.recordKeys(ctx, v, shared); err != nil {
			return nil, err
		}
	}
	trial, err := s.trialRouter(ctx, v)
	if err != nil {
		return nil, err
	}
	first := func(t replication.Table) int { // a table that already uses the topic sorts first
		if s.captured[t.String()] || v.in.Checkpoint.Tables[t.OID].Table == t.String() {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(tables, func(a, b replication.Table) int {
		return cmp.Or(cmp.Compare(first(a), first(b)), cmp.Compare(a.OID, b.OID))
	})
	for _, t := range tables {
		err := trial.ClaimTopic(t.OID, t.Schema, t.Name, v.Keys[t.OID])
		if err == nil {
			continue
		}
		a, ok := FromRefusal(t.OID, t.String(), err)
		if !ok {
			return nil, err
		}
		a.mistake, a.noExclusion = true, true // the remedies of ClaimTopic offer the exclusion
		found = append(found, a)
	}
	tables = without(tables, found)
	s.findUnreadTopics(v, tables) // first, because a topic is judged as soon as its content is known
	if err := s.findContents(ctx, v, tables); err != nil {
		return nil, err
	}
	taken := s.checkWriters(ctx, v, tables)
	if !v.in.Streaming {
		s.topics.known.Store(new(knownTopicsOf(v.in.Checkpoint, s.TableTopic)))
		s.topics.written.Store(new(maps.Clone(v.in.Checkpoint.Partitions)))
	}
	unusable := s.checkInKafka(ctx, v, without(tables, taken))
	return slices.Concat(found, taken, unusable), v.refuseUncompacted(unusable)
}

// checkInKafka finds tables whose topic Kafka does not provide.
func (s *Surveyor) checkInKafka(ctx context.Context, v *Result, tables []replication.Table) (found []SetAside) {
	if v.in.CheckTopics == nil {
		return nil
	}
	if s.o.Existing { // a partitioned table may be published by leaf, and then needs no topic itself
		tables = slices.DeleteFunc(tables, func(t replication.Table) bool { return t.Partitioned })
	}
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = s.TableTopic(t.Schema, t.Name)
	}
	refusals := v.in.CheckTopics(ctx, names)
	for i, t := range tables {
		if a, ok := FromRefusal(t.OID, t.String(), refusals[names[i]]); ok {
			if s.waitsForTopic(a, names[i]) {
				a.passing, a.topic = true, names[i]
			}
			found = append(found, a)
		}
	}
	return found
}

// sharedTopicWarnings names the shared topics in which consumers cannot apply a truncate to its table alone.
func (s *Surveyor) sharedTopicWarnings(v *Result) (warnings []string) {
	const remedy = "; use {schema} and {table} in topics.table, or set topics.shared"
	for _, t := range v.Selected {
		if _, shared := v.Keys[t.OID]; !shared || s.o.Router.Sharing.Of(t.Schema, t.Name).Shared {
			continue
		}
		name := s.TableTopic(t.Schema, t.Name)
		if s.o.Router.Unwrapped {
			warnings = append(warnings, "tables share topic "+name+", and with format.envelope: false "+
				"a truncate does not name its table"+remedy)
		} else if topic := v.in.Topics.Lookup(name); topic != nil && topic.Compacted {
			warnings = append(warnings, "tables share the compacted topic "+name+", where the truncate of one "+
				"replaces that of another"+remedy)
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}

// truncateWarnings names the existing topics that cannot get the ordered truncates that the configuration asks for.
func (s *Surveyor) truncateWarnings(v *Result) (warnings []problem.Problem) {
	if d := s.o.Router.Debezium; d == nil || d.Truncates != router.TruncatesOrdered {
		return nil
	}
	for _, t := range v.Selected {
		if topic := v.in.Topics.Lookup(s.TableTopic(t.Schema, t.Name)); topic != nil && !topic.Ordered() {
			warnings = append(warnings, noteAbout("truncates-not-ordered",
				topic.Name, "topic %s gets no truncates, because it has several "+
					"partitions; format.debezium.truncates: ordered needs a topic with one", topic.Name))
		}
	}
	return warnings
}

// noTopics replaces the topic catalog in a survey without Kafka.
type noTopics struct{}

// Lookup knows no topic.
func (noTopics) Lookup(string) *router.Topic { return nil }
