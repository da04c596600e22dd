package membership

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/verify/audit"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Tracker holds the members as the checkpoint stores them, and finds out which tables need a repair. It does no I/O and
// belongs to the loop's goroutine.
//
// Invariants:
//
//  1. A member's new state enters the checkpoint only together with its re-read request, or if it needs none.
//     A restart therefore finds either the request or the same difference again. That of an outbox table enters only
//     once the read is done.
//  2. A re-read is ordered only after the stream has passed the poll that found the difference.
//     An earlier change in the stream may have been undone by a change that the stream missed.
type Tracker struct {
	schedule *plan.Schedule
	warnings *Warnings
	log      zerolog.Logger
	rules    Rules // of its Watcher

	known      map[string]checkpoint.Member // by schema.table, as of the next checkpoint
	cleanPoll  checkpoint.CatalogPoll       // the last poll that left nothing waiting
	lastPoll   checkpoint.CatalogPoll
	waiting    map[string]change // until the stream has passed their poll
	dirty      map[string]struct{}
	names      map[uint32]string              // by OID, the name under which a table was last captured
	everNamed  map[uint32][]string            // by OID; see OtherNames
	truncated  map[uint32]uint32              // by OID, the 32-bit xid of the last truncate in the stream
	backlogs   map[uint32]bool                // by OID; see Member.Backlog
	eventsFrom map[uint32]checkpoint.ChangeID // by OID; see Member.EventsFrom
	unsent     map[uint32]string              // by OID, the tables that have joined and have no record yet
	// checked holds, by OID, the last definition in the stream that has matched its member since the last poll.
	checked     map[uint32]*replication.Relation
	checkedRead *replication.Relation // the same for snapshot rows, since the last store
	shared      sharedKeys
	shown       map[string]shownMarks // by schema.table
	doubts      bool                  // false if no table awaits a comparison
	// emptyTopic holds the tables whose next re-read fills a new topic, and so needs no truncate.
	emptyTopic map[uint32]bool
	// OnKeyChange, if not nil, is called when a table's Member.Implied changes.
	OnKeyChange func(oid uint32)
}

// NewTracker resumes from a checkpoint. A checkpoint of a release without members supplies only names and OIDs.
func NewTracker(cp checkpoint.Checkpoint, s *plan.Schedule, w *Warnings, log zerolog.Logger) *Tracker {
	m := &Tracker{
		schedule: s, warnings: w, log: log, doubts: true,
		known: maps.Clone(cp.Members), cleanPoll: cp.LastPoll, lastPoll: cp.LastPoll,
		waiting: map[string]change{}, dirty: map[string]struct{}{},
		names: map[uint32]string{}, truncated: map[uint32]uint32{}, backlogs: map[uint32]bool{},
		checked: map[uint32]*replication.Relation{}, emptyTopic: map[uint32]bool{}, shown: map[string]shownMarks{},
	}
	m.eventsFrom, m.everNamed = map[uint32]checkpoint.ChangeID{}, map[uint32][]string{}
	m.unsent = map[uint32]string{}
	if m.known == nil {
		m.known = map[string]checkpoint.Member{}
		for oid, p := range cp.Tables {
			m.known[p.Table] = checkpoint.Member{OID: oid}
		}
	}
	for table, member := range m.known {
		m.addName(table, member.OID)
		if member.Left == nil {
			m.names[member.OID] = table
		}
		if member.Backlog {
			m.backlogs[member.OID] = true
		}
		if member.Outbox && !member.EventsFrom.IsZero() {
			m.eventsFrom[member.OID] = member.EventsFrom
		}
	}
	return m
}

// Update applies the result of a catalog poll. Call Reread afterwards.
func (m *Tracker) Update(r *Report) {
	clear(m.checked)
	byOID := map[uint32]change{} // a difference that still waits follows its table to a new name
	for _, w := range m.waiting {
		if w.difference != replication.DifferenceRenamed {
			byOID[w.member.OID] = w
		}
	}
	for _, c := range r.changes {
		rekeyed := m.streamedOtherKey(c.member)
		if f, ended := m.endJoined(c, r); ended {
			byOID[c.member.OID] = f
		}
		w, ok := m.waiting[c.table]
		if !ok && c.member.Left == nil {
			w, ok = byOID[c.member.OID]
		}
		if ok {
			delete(m.waiting, c.table)
			c.since, c.pollAfter, c.walEnd = w.since, w.pollAfter, max(c.walEnd, w.walEnd)
			if c.difference == replication.DifferenceNone || inDoubt(c.difference) && !inDoubt(w.difference) {
				c.difference, c.rewrite = w.difference, 0
			}
			if c.member.Left != nil {
				c.member.Left = &w.since
			}
		}
		if rekeyed {
			c = c.because(replication.DifferenceKey)
		}
		// The stream may have sent another table under this name before any poll saw it.
		if old, ok := m.known[c.table]; ok && old.OID != c.member.OID && (!c.member.Outbox || m.skipsRows(old, c.member)) {
			c.difference = replication.DifferenceTable
		}
		// It may also have introduced this table under a name with another topic.
		if p, introduced := m.schedule.Progress(c.member.OID); introduced && !c.member.Outbox && c.member.Left == nil &&
			m.known[c.table].OID == 0 && !m.rules.sameTopic(p.Table, c.table) {
			c.difference = cmp.Or(c.difference, differenceName)
		}
		// The Watcher does not know a table that was set aside before any poll saw it.
		if old := m.known[c.table]; old.Left != nil && Dropped(old) {
			c.difference = cmp.Or(c.difference, replication.DifferenceLeft)
		}
		if c.difference == replication.DifferenceNone || c.member.Left != nil {
			c.member.Since = cmp.Or(m.known[c.table].Since, c.walEnd)
			m.store(c.table, c.member)
			continue
		}
		m.waiting[c.table] = c
	}
	m.lastPoll = r.poll
	m.shared.columns = r.deferrable
	m.advanceCleanPoll()
}

// endJoined ends the membership under a name that only the stream has seen, once a poll finds the table under another.
// The Watcher does not know the first name, and so never reports that it has left. It returns what waited for it.
func (m *Tracker) endJoined(c change, r *Report) (f change, ended bool) {
	f, ok := m.ongoing(c.member.OID)
	if !ok || f.table == c.table || f.member.OID != c.member.OID || c.member.Left != nil || c.member.Outbox ||
		slices.ContainsFunc(r.changes, func(other change) bool { return other.table == f.table }) {
		return f, false
	}
	delete(m.waiting, f.table)
	m.store(f.table, checkpoint.Member{OID: f.member.OID, Left: &f.since})
	return f, true
}

// skipsRows reports whether an outbox table that replaces another was published later, and its rows are not read.
func (m *Tracker) skipsRows(old, now checkpoint.Member) bool {
	t, ok := m.schedule.Table(now.OID)
	return ok && old.Outbox && !m.schedule.Wanted(t) && !slices.Equal(old.Entries, now.Entries)
}

// store puts a member into the next checkpoint.
func (m *Tracker) store(table string, member checkpoint.Member) {
	if member.Left != nil { // it will be re-read in any case, so keep the checkpoint small
		member = checkpoint.Member{OID: member.OID, Outbox: member.Outbox, Left: member.Left}
	} else {
		m.names[member.OID] = table
		was := m.known[table] // only SetTopic changes these
		member.Topic, member.KeyForm, member.Placement = was.Topic, was.KeyForm, was.Placement
	}
	old := m.known[table]
	member.Layouts, member.Marks, member.Reread, member.Stale = old.Layouts, old.Marks, old.Reread, old.Stale
	member.Repair, member.ReadAt = old.Repair, old.ReadAt
	if m.OnKeyChange != nil && member.Left == nil && (old.Left != nil || !slices.Equal(old.Implied, member.Implied)) {
		m.OnKeyChange(member.OID)
	}
	member.Backlog = m.backlogs[member.OID]
	if old.OID == member.OID {
		member.WasOutbox, member.EventsFrom = !member.Outbox && (old.Outbox || old.WasOutbox), old.EventsFrom
		member.Audit = old.Audit
	} else {
		member.Audit = audit.Decisions(old.Audit)
		m.passNames(table, old.OID, member.OID)
	}
	m.addName(table, member.OID)
	m.known[table], m.dirty[table], m.checkedRead = member, struct{}{}, nil
}

func (m *Tracker) advanceCleanPoll() {
	if !m.anyWaits() {
		m.cleanPoll = m.lastPoll
	}
}

// anyWaits reports whether a difference is still to be stored. That of a table which only the stream has seen does not
// count once a later poll lacks the table: it may be dropped, and then no poll ever reports it.
func (m *Tracker) anyWaits() bool {
	for _, c := range m.waiting {
		if _, found := m.schedule.Table(c.member.OID); found || c.member.Entries != nil || m.lastPoll.LSN < c.pollAfter {
			return true
		}
	}
	return false
}

// AwaitsReread reports whether a table is about to be re-read.
func (m *Tracker) AwaitsReread(oid uint32) bool {
	for _, c := range m.waiting {
		if c.member.OID == oid {
			return true
		}
	}
	return false
}

// Superseded reports whether a re-read is certain to replace the changes of a table that the stream sends now.
func (m *Tracker) Superseded(table string) bool {
	c, ok := m.waiting[table]
	// A doubt may turn out to be unfounded, and the re-read for a shared key may be postponed.
	if !ok || inDoubt(c.difference) || c.difference == replication.DifferenceSharedKey {
		return false
	}
	t, ok := m.schedule.Table(c.member.OID)
	return ok && !t.Outbox && m.schedule.Wanted(t)
}

// Refiltered reports whether a table is Superseded, and may have been published with another row filter until then.
func (m *Tracker) Refiltered(table string) bool {
	return m.Superseded(table) && !slices.Equal(m.known[table].Entries, m.waiting[table].member.Entries)
}

// Join records an ordinary captured table that the stream sends before a poll has seen it. Another table may take its
// name before the next poll. If a poll has seen it under another name, that one's topic may lack the change.
func (m *Tracker) Join(rel *replication.Relation) {
	name := rel.Schema + "." + rel.Name
	if _, known := m.known[name]; known {
		return
	}
	m.addMember(name, rel.OID)
	if len(glob.Value(m.rules.keys, name)) == 0 {
		m.unsent[rel.OID] = name
	}
	if f, ok := m.ongoing(rel.OID); ok && f.table != name && !m.rules.sameTopic(f.table, name) {
		m.endAt(max(f.pollAfter, f.member.Since), f.because(replication.DifferenceRenamed))
	}
}

// Sent must be called for each row change that is not dropped. It stores the key of a table that no poll has seen yet.
func (m *Tracker) Sent(rel *replication.Relation) {
	name, first := m.unsent[rel.OID]
	if !first {
		return
	}
	delete(m.unsent, rel.OID)
	if member := m.known[name]; member.OID == rel.OID && member.Entries == nil && member.Left == nil {
		m.edit(name, func(member *checkpoint.Member) { member.Key = keyNames(rel) })
	}
}

// SetTopic records where a captured table's records are sent, the form of their keys, and their placement.
func (m *Tracker) SetTopic(table string, topic checkpoint.Topic, keyForm, placement string) {
	member, known := m.known[table]
	differs := member.Topic != topic || member.KeyForm != keyForm || member.Placement != placement
	if known && member.Left == nil && differs {
		member.Topic, member.KeyForm, member.Placement = topic, keyForm, placement
		m.known[table], m.dirty[table] = member, struct{}{}
	}
}

// SetAudit stores what the audit knows about a table.
func (m *Tracker) SetAudit(table, a string) {
	m.edit(table, func(member *checkpoint.Member) { member.Audit = a })
}

// Truncated records a truncate in the stream, which gives its table a new file.
func (m *Tracker) Truncated(c *replication.Change) {
	if c.Txn != nil {
		m.truncated[c.Relation.OID] = uint32(c.Txn.XID)
	}
}

// ReadBegins records that a table may be read now, with the stream at lsn. See checkpoint.Member.ReadAt.
func (m *Tracker) ReadBegins(oid uint32, lsn checkpoint.LSN) {
	if p, _ := m.schedule.Progress(oid); p.Request != nil && p.Request.Where == "" {
		m.edit(p.Table, func(member *checkpoint.Member) { member.ReadAt = max(lsn, m.lastPoll.LSN) })
	}
}

// Checkpoint stores the changed members in cp.
func (m *Tracker) Checkpoint(cp *checkpoint.Checkpoint) {
	m.finishOutboxReads()
	cp.LastPoll = m.cleanPoll
	if len(m.dirty) == 0 {
		return
	}
	cp.Members = make(map[string]checkpoint.Member, len(m.dirty))
	for table := range m.dirty {
		cp.Members[table] = m.known[table]
	}
	clear(m.dirty)
}

// Dirty reports whether a member has changed since the last checkpoint.
func (m *Tracker) Dirty() bool { return len(m.dirty) > 0 }

// Finished reports whether all work is done and stored in a checkpoint.
func (m *Tracker) Finished() bool { return !m.Dirty() && !m.anyWaits() }
