package tail

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
)

// Selection chooses the topics to read.
type Selection struct {
	Names      []string // tables, outboxes or topics; empty: all topics of the connector
	OwnOnly    bool     // Names cannot select the checkpoint topic or the topics of others
	Checkpoint kafka.StoreOptions
	Router     router.Options
	// Events has a glob over event topics, by outbox table or message prefix. That of a pattern may contain {schema}
	// and {table}.
	Events map[string]string

	parents map[string][]string // the tables above each INHERITS child; see topics
}

// topics returns the selected topics that exist, and the names that have none.
func (s *Selection) topics(ctx context.Context, cl *kgo.Client) (topics, unknown []string, err error) {
	listed, err := kafka.ListAll(ctx, cl)
	if err != nil {
		return nil, nil, err
	}
	var cp checkpoint.Checkpoint
	if listed.Has(s.Checkpoint.Topic) {
		if cp, _, err = kafka.NewStore(cl, s.Checkpoint).Peek(ctx); err != nil {
			return nil, nil, fmt.Errorf("read the connector's topics from its checkpoint: %w", err)
		}
	}
	s.parents = lineage.ParentNames(cp.Bindings)
	named := *s
	if cp.Bindings != nil {
		named.Router.TableTopic = router.KeepTopics(s.Router.TableTopic, cp.Bindings.Topics)
	}
	own := slices.Collect(maps.Keys(cp.Partitions))
	if cp.IsZero() { // polling stores no checkpoint
		own = []string{s.Router.DeadLetterTopic}
		for _, events := range s.Events {
			own = append(own, Matching(listed.Names(), events, "*", "*")...)
		}
	}
	own = slices.DeleteFunc(own, func(t string) bool { return !listed.Has(t) || t == s.Checkpoint.Topic })
	if len(s.Names) == 0 {
		return own, nil, nil
	}
	for _, name := range s.Names {
		found := named.resolve(name, own, listed)
		if s.OwnOnly {
			found = slices.DeleteFunc(found, func(t string) bool { return !slices.Contains(own, t) })
		}
		if len(found) == 0 {
			unknown = append(unknown, name)
		}
		topics = append(topics, found...)
	}
	return topics, unknown, nil
}

// resolve returns the topics of one name. A table takes precedence over a topic of the same name.
func (s Selection) resolve(name string, own []string, listed kafka.Listed) []string {
	schema, table, _ := strings.Cut(glob.Qualify(name), ".")
	if events, ok := s.Events[name]; ok {
		return Matching(own, events, "*", "*")
	}
	// A pattern also matches names of topics, as *.outbox does shop.outbox.
	_, named := s.Events[schema+"."+table]
	if events, ok := glob.Lookup(s.Events, schema+"."+table); ok {
		if found := Matching(own, events, schema, table); named || len(found) > 0 {
			return found
		}
	}
	// A template without {table} gives a topic for any name, including the name of another topic.
	topic := s.Router.TableTopic(schema, table)
	switch shared := topic == s.Router.TableTopic(schema, ""); {
	case listed.Has(topic) && !(shared && listed.Has(name)):
		return []string{topic}
	case listed.Has(name):
		return []string{name}
	}
	return nil
}

// omits reports whether a record of a shared topic is another connector's, or that of a table that was not asked for.
func (s Selection) omits(r *kgo.Record) bool {
	source := fold.Header(r, extras.SharingHeader)
	table, ours := strings.CutPrefix(string(source), s.Router.Name+".")
	if source == nil || !ours || len(s.Names) == 0 {
		return source != nil && !ours
	}
	return !slices.ContainsFunc(s.Names, func(name string) bool {
		asked := func(table string) bool { return glob.Covers(glob.Qualify(name), table) }
		return name == r.Topic || asked(table) || slices.ContainsFunc(s.parents[table], asked)
	})
}

// Matching returns the topics that fit a glob of Selection.Events, for the outbox schema.table.
func Matching(topics []string, events, schema, table string) []string {
	schema, table = naming.TopicSegment(schema), naming.TopicSegment(table)
	events = strings.NewReplacer("{schema}", schema, "{table}", table).Replace(events)
	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
		ok, _ := path.Match(events, topic) // an invalid glob has characters that no topic has
		return !ok
	})
}
