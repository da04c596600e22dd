package polling

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// The keys of the stored items begin with these. They are written in this order, so that after a kill no fact is stored
// without its incident.
const (
	incidentItem = "incident/"
	factItem     = "known/"
	topicItem    = "topic/"
)

// usedTopic is the value of a topicItem.
type usedTopic struct {
	ID         string `json:"id"`
	Partitions int32  `json:"partitions"`
	// KeyPartitions is the count among which its keys are divided. Release 0.11.0 does not store it.
	KeyPartitions int32 `json:"key_partitions"`
}

// topicMemory is what a checkpoint is to the watch of a connector that streams. It outlives a session. With a checkpoint
// topic, it also outlives the process, and all instances share it. Only inbox is safe for concurrent use.
type topicMemory struct {
	inbox   gapstate.Inbox
	state   gapstate.State   // only Topics, Facts and Incidents
	counts  map[string]int32 // usedTopic.KeyPartitions of the topics in state.Topics
	catalog *kafka.Topics    // of the session; nil before the first
	unsent  map[string][]byte
	// changed is set by each change, for the caller to clear.
	changed bool
}

func newTopicMemory() *topicMemory {
	return &topicMemory{
		state:  gapstate.State{Topics: map[string]string{}, Facts: map[string]string{}},
		counts: map[string]int32{}, unsent: map[string][]byte{},
	}
}

// begin makes a session divide keys as the earlier ones have, and later as the other instances do.
func (m *topicMemory) begin(catalog *kafka.Topics) {
	m.catalog = catalog
	catalog.SetKeyPartitions(m.counts)
}

// checkpoint returns m in the form that the watch loads.
func (m *topicMemory) checkpoint() checkpoint.Checkpoint {
	return checkpoint.Checkpoint{Partitions: m.counts, Bindings: m.state.Bind(&checkpoint.Bindings{})}
}

func incidentKey(id problem.ID, topic string) string { return incidentItem + string(id) + "/" + topic }

// apply adds stored items, apart from those that this process has changed since.
func (m *topicMemory) apply(items map[string][]byte) error {
	for _, key := range slices.Sorted(maps.Keys(items)) {
		if _, isNewer := m.unsent[key]; isNewer {
			continue
		}
		if err := m.applyItem(key, items[key]); err != nil {
			return fmt.Errorf("read the record with the key watch/%s in the checkpoint topic: %w; remove it with a "+
				"record that has this key and a null value", key, err)
		}
		m.changed = true
	}
	return nil
}

func (m *topicMemory) applyItem(key string, value []byte) error {
	if fact, ok := strings.CutPrefix(key, factItem); ok {
		m.state.Facts[fact] = string(value)
	}
	if name, ok := strings.CutPrefix(key, topicItem); ok && value != nil {
		var t usedTopic
		if err := json.Unmarshal(value, &t); err != nil {
			return err
		}
		m.state.Topics[name], m.counts[name] = t.ID, t.KeyPartitions
		if t.KeyPartitions == 0 { // that release has used every partition that it has seen
			m.counts[name] = max(t.Partitions, m.state.LastCount(name))
			m.queueTopic(name)
		}
		if m.catalog != nil {
			m.catalog.SetKeyPartitions(map[string]int32{name: m.counts[name]})
		}
	}
	if !strings.HasPrefix(key, incidentItem) {
		return nil
	}
	hasKey := func(i gapstate.Incident) bool { return incidentKey(i.ID, i.Table) == key }
	m.state.Incidents = slices.DeleteFunc(m.state.Incidents, hasKey)
	if value == nil {
		return nil
	}
	var i gapstate.Incident
	if err := json.Unmarshal(value, &i); err != nil {
		return err
	}
	m.state.Incidents = append(m.state.Incidents, i)
	return nil
}

// collect adds the reported incidents, and the topics that a session has begun to use.
func (m *topicMemory) collect(catalog *kafka.Topics) {
	pending := m.inbox.Pending()
	for _, i := range pending {
		before := m.state.Incidents
		if !m.state.Add(i) {
			continue
		}
		m.queueFact(i.Fact.Key) // each incident about a topic has one
		for n, now := range m.state.Incidents {
			if n >= len(before) || !reflect.DeepEqual(now, before[n]) {
				m.queueIncidents(now)
			}
		}
	}
	m.inbox.Stored(len(pending))
	for _, name := range catalog.Names() {
		now, _ := catalog.Added(name)
		was, isKnown := m.state.Topics[name]
		// A new topic replaces the former one only after the watch has compared the two.
		isReplaced := was != now.ID && m.state.Knows(gapstate.IDFact(now))
		if !isKnown || isReplaced {
			m.state.Topics[name] = now.ID
		}
		if count := catalog.KeyPartitions(name); !isKnown || isReplaced || count != m.counts[name] {
			m.counts[name] = count
			m.queueTopic(name)
		}
	}
}

func (m *topicMemory) queueFact(key string) {
	m.unsent[factItem+key], m.changed = []byte(m.state.Facts[key]), true
}

func (m *topicMemory) queueTopic(name string) {
	value, _ := json.Marshal(usedTopic{m.state.Topics[name], m.counts[name], m.counts[name]}) // it always encodes
	m.unsent[topicItem+name], m.changed = value, true
}

func (m *topicMemory) queueIncidents(list ...gapstate.Incident) {
	for _, i := range list {
		m.unsent[incidentKey(i.ID, i.Table)], _ = json.Marshal(i) // strings always encode
	}
}

// queueAll has everything written again, for a new checkpoint topic.
func (m *topicMemory) queueAll() {
	m.queueIncidents(m.state.Incidents...)
	for key := range m.state.Facts {
		m.queueFact(key)
	}
	for name := range m.state.Topics {
		m.queueTopic(name)
	}
}

// StoredWarnings returns the stored incidents of a connector that polls.
func StoredWarnings(ctx context.Context, spec connector.Spec) (list []tablestate.Stored, err error) {
	if !spec.EventsWait {
		return nil, nil
	}
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	exists, err := k.Store.Exists(ctx)
	if kafka.TopicDenied(err) { // the connector stores nothing then
		return nil, nil
	}
	if err != nil || !exists {
		return nil, err
	}
	items, _, err := k.Store.ReadWatched(ctx, 0)
	if err != nil {
		return nil, err
	}
	m := newTopicMemory()
	err = m.apply(items)
	for _, i := range m.state.Incidents {
		list = append(list, tablestate.StoredIncident(i))
	}
	return list, err
}

// Dismiss ends warnings that StoredWarnings has returned. That starts to use added partitions. Running
// instances notice both at their next tick.
func Dismiss(ctx context.Context, spec connector.Spec, warnings []tablestate.Stored) error {
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	items, _, err := k.Store.ReadWatched(ctx, 0)
	if err != nil {
		return err
	}
	m := newTopicMemory()
	if err := m.apply(items); err != nil {
		return err
	}
	tombstones := map[string][]byte{}
	for _, w := range warnings {
		tombstones[incidentKey(w.ID, w.Table)] = nil
	}
	for _, i := range m.state.Incidents {
		if _, ends := tombstones[incidentKey(i.ID, i.Table)]; !ends {
			continue
		}
		for topic, n := range i.KeyPartitions {
			m.counts[topic] = n
			m.queueTopic(topic)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if err := k.Store.WriteWatched(ctx, m.unsent); err != nil { // first, so that a kill leaves the warning
		return err
	}
	return k.Store.WriteWatched(ctx, tombstones)
}
