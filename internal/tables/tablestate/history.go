package tablestate

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// History holds what must be known about tables that have no member any more. The checkpoint's Bindings store it.
type History struct {
	forgotten   nameFilter
	eventTables []uint32                    // sorted; see NoteEvents
	unbound     bool                        // the Bindings lack a change of forgotten or eventTables
	removed     map[string]checkpoint.Topic // by schema.table, those that the next checkpoint forgets with a member
}

// NoteForgotten records that a name's topic may have records, although the name has no member.
func (h *History) NoteForgotten(table string) {
	h.forgotten.add(table)
	h.unbound = true
}

// MayHaveForgotten reports whether NoteForgotten may have been called for a name.
func (h *History) MayHaveForgotten(table string) bool { return h.forgotten.mayHave(table) }

// ForgetTopic has the next checkpoint remove the partition count of a topic, together with the member of table.
func (h *History) ForgetTopic(table, topic string) { h.removed[table] = checkpoint.Topic{Name: topic} }

// A member belongs to a name, so it forgets an outbox whose name another table takes. Partitions have no member, nor
// has an outbox before its first catalog poll. If such a table becomes an outbox later, its backlog would repeat
// events. So checkpoint.Bindings.EventTables has these tables by OID, for as long as they exist.

// NoteEvents records that rows of a table were sent as events, or may have been.
func (h *History) NoteEvents(oid uint32) {
	if at, found := slices.BinarySearch(h.eventTables, oid); !found {
		h.eventTables, h.unbound = slices.Insert(h.eventTables, at, oid), true
	}
}

// EventTables returns the tables of NoteEvents. The caller must not change them.
func (h *History) EventTables() []uint32 { return h.eventTables }

// KeepEventTables removes the tables of NoteEvents that do not exist.
func (h *History) KeepEventTables(exists map[uint32]bool) {
	before := len(h.eventTables)
	h.eventTables = slices.DeleteFunc(h.eventTables, func(oid uint32) bool { return !exists[oid] })
	h.unbound = h.unbound || len(h.eventTables) < before
}

// Bind returns b, or a copy of it that has all forgotten names and all tables of NoteEvents.
func (h *History) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	if h.unbound {
		b, h.unbound = b.Clone(), false
		b.Forgotten, b.EventTables = slices.Clone(h.forgotten), slices.Clone(h.eventTables)
	}
	return b
}

// nameFilter is the Bloom filter in checkpoint.Bindings.Forgotten. FORMAT.md describes it. With 1,000 names it mistakes
// one other name in 80,000 for one of them, and with 10,000 one in 23.
type nameFilter []byte

const filterBytes = 8 << 10

func (f nameFilter) bits(name string) (bits [4]uint32) {
	sum := sha256.Sum256([]byte(name))
	for i := range bits {
		bits[i] = binary.BigEndian.Uint32(sum[4*i:]) % uint32(8*len(f))
	}
	return bits
}

func (f *nameFilter) add(name string) {
	if len(*f) == 0 {
		*f = make(nameFilter, filterBytes)
	}
	for _, bit := range f.bits(name) {
		(*f)[bit/8] |= 1 << (bit % 8)
	}
}

func (f nameFilter) mayHave(name string) bool {
	if len(f) == 0 {
		return false
	}
	for _, bit := range f.bits(name) {
		if f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}
