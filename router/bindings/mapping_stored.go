package bindings

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// NewMappings returns the Mappings with the mappings in stored, which may be nil.
func NewMappings(stored *checkpoint.Bindings) *Mappings {
	b := &Mappings{
		tables: map[uint32]table{}, layouts: map[uint32]layout{}, notes: map[uint32][]string{},
		namesakes: map[uint32][]Namesake{},
	}
	if stored == nil {
		return b
	}
	for _, m := range stored.Outboxes {
		for oid, name := range m.Tables {
			b.tables[oid] = table{name, m.Columns}
		}
	}
	return b
}

// Copy returns an independent Mappings with the same mappings. b may be nil.
func (b *Mappings) Copy() *Mappings {
	c := NewMappings(nil)
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		maps.Copy(c.tables, b.tables)
		c.changed.Store(true) // they may not be stored
	}
	return c
}

// Bind returns bindings, or a copy with the mappings if they have changed since the last call.
func (b *Mappings) Bind(bindings *checkpoint.Bindings) *checkpoint.Bindings {
	if !b.changed.Load() {
		return bindings
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed.Store(false)
	bindings = bindings.Clone()
	bindings.Outboxes = b.stored()
	return bindings
}

// stored lists equal mappings once, because there may be thousands of tenants.
func (b *Mappings) stored() (list []checkpoint.OutboxMapping) {
	shared, dropped := map[string]map[uint32]string{}, 0
	for _, oid := range slices.Backward(slices.Sorted(maps.Keys(b.tables))) {
		if l, read := b.layouts[oid]; read && len(l) == 0 {
			if dropped++; dropped > maxDropped {
				continue
			}
		}
		t := b.tables[oid]
		key := fmt.Sprintf("%#v", t.columns)
		if shared[key] == nil {
			shared[key] = map[uint32]string{}
			list = append(list, checkpoint.OutboxMapping{Tables: shared[key], Columns: t.columns})
		}
		shared[key][oid] = t.name
	}
	return list
}

// AdoptMappings returns the mappings for another cluster, where tables and columns have other numbers. oidOf returns 0
// if that cluster has no table of a name.
func AdoptMappings(stored *checkpoint.Bindings, oidOf func(name string) uint32) []checkpoint.OutboxMapping {
	former, here := NewMappings(stored).tables, NewMappings(nil)
	for _, oid := range slices.Sorted(maps.Keys(former)) { // the newest table of a name wins
		t := table{former[oid].name, slices.Clone(former[oid].columns)}
		for i := range t.columns {
			t.columns[i].Number = 0
		}
		here.tables[oidOf(t.name)] = t
	}
	delete(here.tables, 0)
	return here.stored()
}
