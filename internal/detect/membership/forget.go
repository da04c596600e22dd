package membership

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tablestate/auditstate"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
)

// An application may create and drop tables for years. The members of the oldest dropped ones are removed from the
// checkpoint. Their topics remain, so their names enter a filter of a fixed size. A new table whose name may be in it
// is compared with its topic.

const (
	// keptGone is how many members of dropped tables stay. They are removed goneBatch or more at a time, because each
	// removal writes a state record.
	keptGone, goneBatch = 64, 32

	msgDroppedUnknown = "cannot tell which tables were dropped; retrying"
)

// goneState is the part of a Tracker that is about dropped tables.
type goneState struct {
	forgotten nameFilter
	unbound   bool                        // the Bindings lack a change of forgotten or eventTables
	removed   map[string]checkpoint.Topic // by schema.table, those that the next checkpoint forgets with a member
	// surplus holds the proofs to remove, by schema.table, once the stream has passed surplusAt, and so their tables.
	surplus   map[string]*checkpoint.Member
	surplusAt checkpoint.LSN
	nextCheck int // the number of uncaptured names at which to look for them

	eventTables         []uint32 // sorted; see NoteEvents
	existingEventTables int      // at the last check
}

// ForgetGone must follow each catalog poll. The stream has sent everything up to received. existing returns those of
// some tables that exist.
func (m *Tracker) ForgetGone(received checkpoint.LSN, existing func([]uint32) (map[uint32]bool, error)) {
	m.forgetDroppedEventTables(existing)
	if m.surplus == nil {
		m.findSurplus(existing)
	}
	if m.surplus == nil || received < m.surplusAt {
		return
	}
	unused := map[string]string{} // the topics of the removed names, with one of these each
	for table, proof := range m.surplus {
		if m.view.proofs[table] != proof || !m.isIdle(table) {
			continue
		}
		m.forget(table)
		if !proof.Outbox {
			unused[m.rules.topicOf(table)] = table
		}
	}
	for table := range m.known {
		delete(unused, m.rules.topicOf(table))
	}
	for topic, table := range unused {
		m.removed[table] = checkpoint.Topic{Name: topic}
	}
	m.surplus, m.nextCheck = nil, len(m.known)-len(m.schedule.Published)+goneBatch
}

func (m *Tracker) findSurplus(existing func([]uint32) (map[uint32]bool, error)) {
	if len(m.known)-len(m.schedule.Published) < max(m.nextCheck, keptGone+goneBatch) {
		return
	}
	names := m.removable()
	var oids []uint32
	for _, table := range names {
		oids = append(oids, m.known[table].OID)
	}
	exists, err := existing(oids)
	if err != nil {
		m.log.Warn().Err(err).Msg(msgDroppedUnknown)
		return
	}
	names = slices.DeleteFunc(names, func(table string) bool { return exists[m.known[table].OID] })
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(m.known[a].Left.LSN, m.known[b].Left.LSN), cmp.Compare(a, b))
	})
	m.surplus, m.surplusAt = map[string]*checkpoint.Member{}, m.view.lastPoll.LSN
	for _, table := range names[:max(0, len(names)-keptGone)] {
		m.surplus[table] = m.view.proofs[table]
	}
}

// removable returns the names that have left, and that nothing needs if their tables are dropped.
func (m *Tracker) removable() (names []string) {
	inUse := map[string]bool{}
	for _, t := range m.schedule.Published {
		inUse[m.rules.topicOf(t.String())] = true
	}
	for table, member := range m.known {
		switch {
		case memberstate.IsCaptured(member), !m.isIdle(table):
		case auditstate.Decisions(member.Audit) != "": // an operator has decided about its topic
		case m.rules.isAnonymous(table) && inUse[m.rules.topicOf(table)]:
			// The sweep of a neighbor would take its records for the neighbor's own.
		default:
			names = append(names, table)
		}
	}
	return names
}

func (m *Tracker) isIdle(table string) bool {
	_, waits := m.waiting[table]
	return !waits && m.due[table] == nil && m.known[table].Repair == nil
}

func (m *Tracker) forget(table string) {
	member := m.known[table]
	m.show(table, false)
	m.compareAgain(table)
	for _, oid := range append([]uint32{member.OID}, member.Guests...) {
		m.removeName(table, oid)
	}
	m.ownView()
	delete(m.view.proofs, table)
	delete(m.known, table)
	m.dirty[table] = struct{}{}
	if !member.Outbox {
		m.forgotten.add(table)
		m.unbound = true
	}
}

// Bind returns b, or a copy of it that has all forgotten names and all tables of NoteEvents.
func (m *Tracker) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	if m.unbound {
		b, m.unbound = b.Clone(), false
		b.Forgotten, b.EventTables = slices.Clone(m.forgotten), slices.Clone(m.eventTables)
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
