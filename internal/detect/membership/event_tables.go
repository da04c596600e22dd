package membership

import "slices"

// A member belongs to a name, so it forgets an outbox whose name another table takes. Partitions have no member, nor
// has an outbox before its first catalog poll. If such a table becomes an outbox later, its backlog would repeat
// events. So checkpoint.Bindings.EventTables has these tables by OID, for as long as they exist.

// NoteEvents records that rows of a table were sent as events, or may have been.
func (m *Tracker) NoteEvents(oid uint32) {
	if at, found := slices.BinarySearch(m.eventTables, oid); !found {
		m.eventTables, m.unbound = slices.Insert(m.eventTables, at, oid), true
	}
}

// forgetDroppedEventTables asks which of the tables exist, each time that their number has doubled.
func (m *Tracker) forgetDroppedEventTables(existing func([]uint32) (map[uint32]bool, error)) {
	if len(m.eventTables) < 2*m.existingEventTables+keptGone {
		return
	}
	exists, err := existing(m.eventTables)
	if err != nil {
		m.log.Warn().Err(err).Msg(msgDroppedUnknown)
		return
	}
	before := len(m.eventTables)
	m.eventTables = slices.DeleteFunc(m.eventTables, func(oid uint32) bool { return !exists[oid] })
	m.existingEventTables = len(m.eventTables)
	m.unbound = m.unbound || len(m.eventTables) < before
}
