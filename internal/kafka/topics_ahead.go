package kafka

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/router"
)

const (
	// lookAheadAfter lookups within maxDescriptionAge suggest that the other topics of their template follow soon.
	lookAheadAfter = 10
	// maxLookAhead limits the topics that are looked up without an event for them.
	maxLookAhead = 5000
	// lookAheadTimeout limits what a slow broker can add to the lookups that are needed.
	lookAheadTimeout = 5 * time.Second
)

// lookAhead looks up the existing topics of a template together, once. An event names its topic only when it arrives,
// so the stream would otherwise wait for up to four round trips per topic, after every start.
//
// It only saves time. A topic that it lacks, or found too long ago, is looked up by itself.
type lookAhead struct {
	lookups int // single ones since began
	began   time.Time
	tried   bool

	found   map[string]foundTopic
	empty   map[string]bool // the result of neverWritten, for the topics that once had records
	foundAt time.Time
}

// count counts a single lookup, and reports whether to look ahead now.
func (a *lookAhead) count(now time.Time) bool {
	if now.Sub(a.began) > maxDescriptionAge {
		a.lookups, a.began = 0, now
	}
	a.lookups++
	return !a.tried && a.lookups >= lookAheadAfter
}

// get returns a topic if it was found recently.
func (a *lookAhead) get(name string, now time.Time) (foundTopic, bool) {
	if now.Sub(a.foundAt) > maxDescriptionAge {
		a.found, a.empty = nil, nil
	}
	f, ok := a.found[name]
	return f, ok
}

// ensureChosen is Topics.Ensure for a topic that a template has chosen. All names of that template begin with start.
func (e *EventTopics) ensureChosen(ctx context.Context, name, start string, spec TopicSpec) error {
	if e.catalog.state(name) != nil {
		return nil
	}
	if e.ahead[start] == nil {
		e.ahead[start] = &lookAhead{}
	}
	a := e.ahead[start]
	if f, ok := a.get(name, e.catalog.now()); ok {
		return e.catalog.add([]foundTopic{f}, a.foundAt)
	}
	if err := e.catalog.Ensure(ctx, []string{name}, spec); err != nil {
		return err
	}
	if a.count(e.catalog.now()) {
		a.tried = true
		if err := e.lookAhead(ctx, a, start); err != nil {
			e.log.Debug().Err(err).Msg("cannot look up the topics of events together; looking them up one by one")
		}
	}
	return nil
}

// lookAhead fills a with the topics that begin with start.
func (e *EventTopics) lookAhead(ctx context.Context, a *lookAhead, start string) error {
	ctx, cancel := context.WithTimeout(ctx, lookAheadTimeout)
	defer cancel()
	names, err := e.likelyTopics(ctx, start)
	if err != nil {
		return err
	}
	began := e.catalog.now()
	md, err := fetchMetadata(ctx, e.catalog.cl, names)
	if err != nil {
		return err
	}
	found := map[string]foundTopic{}
	var written []string
	for i := range md {
		if md[i].ErrorCode != 0 || !allHaveLeaders(md[i].Partitions) {
			continue
		}
		name := *md[i].Topic
		found[name] = foundTopic{&topicState{Topic: router.Topic{Name: name}, id: topicID(md[i].TopicID)}, md[i].Partitions}
		if e.chosen[name] {
			written = append(written, name)
		}
	}
	if err := e.catalog.describe(ctx, slices.Collect(maps.Values(found))); err != nil {
		return err
	}
	a.found, a.empty, a.foundAt = found, e.catalog.neverWritten(ctx, written), began

	return nil
}

// likelyTopics returns the topics that begin with start, and that the catalog lacks. A template that begins with a
// field would match the whole cluster, so only its earlier topics count.
func (e *EventTopics) likelyTopics(ctx context.Context, start string) ([]string, error) {
	names := slices.Sorted(maps.Keys(e.chosen))
	if start != "" {
		listed, err := ListAll(ctx, e.catalog.cl)
		if err != nil {
			return nil, err
		}
		names = listed.Names()
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, start) || e.catalog.state(name) != nil
	})
	return names[:min(len(names), maxLookAhead)], nil
}

// WasDeleted reports whether a topic that once had records was deleted, even if it exists again.
func (e *EventTopics) WasDeleted(ctx context.Context, name string) (bool, error) {
	for _, a := range e.ahead {
		_, recent := a.get(name, e.catalog.now())
		if empty, known := a.empty[name]; recent && known {
			return empty, nil
		}
	}
	deleted, err := e.catalog.Deleted(ctx, map[string]string{name: ""})
	return len(deleted) > 0, err
}
