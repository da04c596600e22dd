package membership

import (
	"cmp"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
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
	// surplus holds the proofs to remove, by schema.table, once the stream has passed surplusAt, and so their tables.
	surplus   map[string]*checkpoint.Member
	surplusAt checkpoint.LSN
	nextCheck int // the number of uncaptured names at which to look for them

	existingEventTables int // at the last check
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
		if m.state.Proof(table) != proof || !m.isIdle(table) {
			continue
		}
		m.forget(table)
		if !proof.Outbox {
			unused[m.rules.topicOf(table)] = table
		}
	}
	for table := range m.state.All() {
		delete(unused, m.rules.topicOf(table))
	}
	for topic, table := range unused {
		m.state.History.ForgetTopic(table, topic)
	}
	m.surplus, m.nextCheck = nil, m.state.Len()-len(m.schedule.Published)+goneBatch
}

func (m *Tracker) findSurplus(existing func([]uint32) (map[uint32]bool, error)) {
	if m.state.Len()-len(m.schedule.Published) < max(m.nextCheck, keptGone+goneBatch) {
		return
	}
	names := m.removable()
	var oids []uint32
	for _, table := range names {
		oids = append(oids, m.state.Member(table).OID)
	}
	exists, err := existing(oids)
	if err != nil {
		m.log.Warn().Err(err).Msg(msgDroppedUnknown)
		return
	}
	names = slices.DeleteFunc(names, func(table string) bool { return exists[m.state.Member(table).OID] })
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(m.state.Member(a).Left.LSN, m.state.Member(b).Left.LSN), cmp.Compare(a, b))
	})
	m.surplus, m.surplusAt = map[string]*checkpoint.Member{}, m.state.LastPoll().LSN
	for _, table := range names[:max(0, len(names)-keptGone)] {
		m.surplus[table] = m.state.Proof(table)
	}
}

// removable returns the names that have left, and that nothing needs if their tables are dropped.
func (m *Tracker) removable() (names []string) {
	inUse := map[string]bool{}
	for _, t := range m.schedule.Published {
		inUse[m.rules.topicOf(t.String())] = true
	}
	for table, member := range m.state.All() {
		switch {
		case checkpoint.IsCaptured(member), !m.isIdle(table):
		case tablestate.AuditDecisions(member.Audit) != "": // an operator has decided about its topic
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
	return !waits && m.state.Needs(table) == nil && m.state.Member(table).Repair == nil
}

func (m *Tracker) forget(table string) {
	m.state.HideMarks(table)
	m.compareAgain(table)
	if !m.state.Member(table).Outbox {
		m.state.History.NoteForgotten(table)
	}
	m.forgetRecords(m.state.Forget(table))
}

// forgetRecords discards what the stream has shown of tables that have lost their last name.
func (m *Tracker) forgetRecords(oids []uint32) {
	for _, oid := range oids {
		delete(m.sent, oid)
		delete(m.keyless, oid)
		delete(m.truncated, oid)
	}
}

// forgetDroppedEventTables asks which of the tables that have sent events exist, each time that their number has doubled.
func (m *Tracker) forgetDroppedEventTables(existing func([]uint32) (map[uint32]bool, error)) {
	history := m.state.History
	if len(history.EventTables()) < 2*m.existingEventTables+keptGone {
		return
	}
	exists, err := existing(history.EventTables())
	if err != nil {
		m.log.Warn().Err(err).Msg(msgDroppedUnknown)
		return
	}
	history.KeepEventTables(exists)
	m.existingEventTables = len(history.EventTables())
}
