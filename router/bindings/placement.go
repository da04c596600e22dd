package bindings

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
)

// This file keeps each key of a topic in one partition (invariant 4), whatever is renamed.
//
// The configuration has a partition-by for a table's name, and lists columns by name. The WAL has the names of the time
// of each change. So the configuration decides only for a table's first records in a topic. From then on the checkpoint
// does: it finds the table by its name or OID, and a column by its name or its place in the key.

// Placements holds the placements of a connector's topics. It is an extras.Placer. It does no I/O, and is safe for
// concurrent use.
type Placements struct {
	// TopicID, if not nil, returns the ID of a topic, or "".
	TopicID func(topic string) string

	mu      sync.Mutex
	from    checkpoint.Checkpoint
	byName  map[inTopic[string]]checkpoint.Placement // nil until load
	names   map[inTopic[uint32]]string               // by OID, a name in byName
	changed bool                                     // since Bind
}

type inTopic[T comparable] struct {
	topic string
	table T
}

// NewPlacements resumes from a checkpoint.
func NewPlacements(cp checkpoint.Checkpoint) *Placements { return &Placements{from: cp} }

// load is put off, because most routers for checks never need it.
func (b *Placements) load() {
	if b.byName != nil {
		return
	}
	b.byName, b.names = map[inTopic[string]]checkpoint.Placement{}, map[inTopic[uint32]]string{}
	oids := map[uint32]bool{}
	for table, m := range b.from.Members {
		oids[m.OID] = true
		if m.Topic.Name != "" {
			b.put(ofMember(table, m))
		}
	}
	if b.from.Bindings == nil {
		return
	}
	for _, p := range b.from.Bindings.Placements {
		// A start stores a table's new name here before its member, so the name alone does not decide.
		if _, named := b.from.Members[p.Table]; named || oids[p.OID] || b.from.Members == nil {
			b.put(p)
		} else { // DROP TABLE, so long ago that the checkpoint has forgotten the name
			b.changed = true
		}
	}
}

// ofMember returns the placement that a member describes. Nothing else is stored for a table without a partition-by,
// nor before format 1.6, which has only the text of extras.Table.Placement.
func ofMember(table string, m checkpoint.Member) checkpoint.Placement {
	p := checkpoint.Placement{Topic: m.Topic.Name, TopicID: m.Topic.ID, Table: table, OID: m.OID, Key: m.Key}
	text, found := strings.CutPrefix(m.Placement, "partition-by: [")
	if !found {
		return p
	}
	text, count, _ := strings.Cut(text, ", partition-hash: java, partitions: ")
	if n, err := strconv.ParseInt(count, 10, 32); err == nil {
		p.JavaPartitions = int32(n)
	}
	p.By = strings.Split(strings.TrimSuffix(text, "]"), ", ")
	return p
}

func isStored(p checkpoint.Placement) bool { return len(p.By) > 0 || p.Inherited }

func (b *Placements) put(p checkpoint.Placement) {
	name := inTopic[string]{p.Topic, p.Table}
	b.changed = b.changed || isStored(p) || isStored(b.byName[name])
	b.byName[name], b.names[inTopic[uint32]{p.Topic, p.OID}] = p, p.Table
}

// Find returns the placement of the earlier records under the table's name, or else under another name that it has had.
func (b *Placements) Find(t extras.Target) (p checkpoint.Placement, found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.find(t)
}

func (b *Placements) find(t extras.Target) (p checkpoint.Placement, found bool) {
	b.load()
	if p, found = b.byName[inTopic[string]{t.Topic, t.Table}]; found {
		return p, true
	}
	p, found = b.byName[inTopic[string]{t.Topic, b.names[inTopic[uint32]{t.Topic, t.OID}]}]
	p.Inherited = true
	return p, found
}

// PlacementSetting returns p as the configuration would have it.
func PlacementSetting(p checkpoint.Placement) extras.Table {
	return extras.Table{PartitionBy: p.By, JavaPartitions: p.JavaPartitions}
}

// inKey returns PlacementSetting(p) with the names that its columns have in a key. ok is false if that is another key
// altogether. No earlier record has such keys, so any placement will do for them.
func inKey(p checkpoint.Placement, key []string) (s extras.Table, ok bool) {
	s.JavaPartitions = p.JavaPartitions
	for _, name := range p.By {
		if !slices.Contains(key, name) { // ALTER TABLE … RENAME COLUMN
			at := slices.Index(p.Key, name)
			if at < 0 || len(key) != len(p.Key) || slices.Contains(p.Key, key[at]) {
				return s, false
			}
			name = key[at]
		}
		s.PartitionBy = append(s.PartitionBy, name)
	}
	return s, true
}

func same(a, b extras.Table) bool { return a.Placement() == b.Placement() }

// Place implements extras.Placer.
func (b *Placements) Place(t extras.Target, configured extras.Table) extras.Table {
	b.mu.Lock()
	defer b.mu.Unlock()
	if t.Key == nil { // a moment without a key must not make the topic forget
		return configured
	}
	p, found := b.find(t)
	kept, fits := inKey(p, t.Key)
	if !found || !fits || same(kept, configured) {
		b.adopt(t, configured)
		return configured
	}
	// The names of the columns stay, because the configuration may still have them.
	p.Table, p.OID = t.Table, t.OID
	b.put(p)
	return kept
}

// adopt stores a configured placement, unless the Router refuses it for a column that is not in the key.
func (b *Placements) adopt(t extras.Target, configured extras.Table) {
	for _, name := range configured.PartitionBy {
		if !slices.Contains(t.Key, name) {
			return
		}
	}
	b.put(checkpoint.Placement{
		Topic: t.Topic, Table: t.Table, OID: t.OID, Key: t.Key,
		By: configured.PartitionBy, JavaPartitions: configured.JavaPartitions,
	})
}

// Translate implements extras.Placer.
func (b *Placements) Translate(t extras.Target, configured extras.Table) extras.Table {
	if len(configured.PartitionBy) == 0 {
		return configured
	}
	p, _ := b.Find(t)
	if kept, fits := inKey(p, t.Key); fits && same(PlacementSetting(p), configured) {
		return kept
	}
	return configured
}

// Check refuses a configuration that asks for other partitions than those of the table's keys in the topic. No read
// could repair that, because their earlier records stay where they are.
func (b *Placements) Check(t extras.Target, configured extras.Table) error {
	p, found := b.Find(t)
	kept, fits := inKey(p, t.Key)
	switch {
	case !found, !fits:
		return nil
	case same(kept, configured), same(PlacementSetting(p), configured):
		return nil
	case p.Inherited && len(configured.PartitionBy) == 0: // ALTER TABLE … RENAME TO a name that has only the topic
		return nil
	}
	const none = "no partition-by"
	return &checkpoint.Refusal{
		What: fmt.Sprintf("topic %s has records of %s with %s, but the configuration now has %s",
			t.Topic, t.Table, cmp.Or(kept.Placement(), none), cmp.Or(configured.Placement(), none)),
		Risk: "keys would be in two partitions, so consumers could keep old and deleted rows",
		Remedy: "restore the earlier setting in topics.overrides, or give the table a new topic there, " +
			"or delete the topic; a new or deleted topic is filled from the table",
	}
}

// Forget removes the placement of a table in a topic, under all its names.
func (b *Placements) Forget(t extras.Target) {
	b.remove(func(p checkpoint.Placement) bool {
		ofTable := p.Table == t.Table || p.OID == t.OID
		return ofTable && p.Topic == t.Topic
	})
}

func (b *Placements) remove(selected func(checkpoint.Placement) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.load()
	maps.DeleteFunc(b.byName, func(_ inTopic[string], p checkpoint.Placement) bool { return selected(p) })
	maps.DeleteFunc(b.names, func(id inTopic[uint32], table string) bool {
		_, kept := b.byName[inTopic[string]{id.topic, table}]
		return !kept
	})
	b.changed = true
}

// Bind returns bindings, which may be nil, or a copy of them with the current placements.
func (b *Placements) Bind(bindings *checkpoint.Bindings) *checkpoint.Bindings {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.load(); !b.changed {
		return bindings
	}
	b.changed = false
	var list []checkpoint.Placement
	for _, p := range b.byName {
		if !isStored(p) {
			continue
		}
		if b.TopicID != nil {
			p.TopicID = cmp.Or(b.TopicID(p.Topic), p.TopicID)
		}
		list = append(list, p)
	}
	slices.SortFunc(list, func(p, q checkpoint.Placement) int {
		return cmp.Or(cmp.Compare(p.Topic, q.Topic), cmp.Compare(p.Table, q.Table))
	})
	if bindings != nil && reflect.DeepEqual(bindings.Placements, list) {
		return bindings
	}
	bindings = bindings.Clone()
	bindings.Placements = list
	return bindings
}
