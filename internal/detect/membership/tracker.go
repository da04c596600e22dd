package membership

import (
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tablestate/auditstate"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Tracker holds the members as the checkpoint stores them, and marks those that may need a repair. It belongs to the
// loop's goroutine.
//
// Invariants:
//
//  1. A new proof enters the checkpoint only with its mark, or if it needs none. A restart therefore finds either the
//     mark or the same difference again. That of an outbox table enters only once its missed events are read.
//  2. A record enters the topic only with the checkpoint that has its Member.Wrote, and the mark that it has caused.
//  3. A mark is taken only after the stream has passed it. An earlier change in the stream may have been undone by a
//     change that the stream missed.
type Tracker struct {
	// IsOutbox must be set. It reports whether the rows of a relation are events.
	IsOutbox func(*replication.Relation) bool
	// OnKeyChange, if not nil, is called when a table's Member.Implied changes, or when another table replaces it.
	OnKeyChange func(oid uint32)
	// ChosenKey, if not nil, returns the key columns that `types: debezium` has given the record of a change.
	ChosenKey func(*replication.Change) []string

	schedule *plan.Schedule
	log      zerolog.Logger
	rules    Rules

	known      map[string]checkpoint.Member // by schema.table, as of the next checkpoint
	dirty      map[string]struct{}
	names      map[uint32]string              // by OID; see nameOf
	everNamed  map[uint32][]string            // by OID; see OtherNames
	backlogs   map[uint32]bool                // by OID; see Member.Backlog
	eventsFrom map[uint32]checkpoint.ChangeID // by OID; see Member.EventsFrom

	pollState
	recordState
	markState
	goneState

	schemaOutdatedAt checkpoint.LSN
}

// pollState is the part of a Tracker that is about proofs. Its maps are by schema.table.
type pollState struct {
	view       View
	viewShared bool               // a poll may be reading its maps
	firstPoll  checkpoint.LSN     // of this session
	waiting    map[string]finding // until the stream has passed their poll
	unjudged   map[string]bool    // by the last poll
	missed     map[string]bool    // names without a proof that the last poll did not find
}

// recordState is the part of a Tracker that is about records.
type recordState struct {
	sent      map[uint32]*sentTable
	unprobed  map[string]int // the probes that are left; see ProbeKeys
	keyless   map[uint32]keylessRelation
	borrower  *replication.Relation // the last that LendKey has given a key
	truncated map[uint32]truncate   // by OID, the last in the stream
	shared    sharedKeys
	// emptyTopic holds the tables whose next re-read fills a new topic, and so needs no truncate.
	emptyTopic map[uint32]bool
}

// markState is the part of a Tracker that is about marks. Its maps are by schema.table.
type markState struct {
	due      map[string]*dueName
	warnings *Warnings
	shown    map[string]shownMarks
	doubts   bool // false if no table awaits a comparison
}

// NewTracker resumes from a checkpoint. A checkpoint of a release without members supplies only names and OIDs.
func NewTracker(cp checkpoint.Checkpoint, rules Rules, s *plan.Schedule, w *Warnings, log zerolog.Logger) *Tracker {
	if cp.Members == nil {
		cp.Members = map[string]checkpoint.Member{}
		for oid, p := range cp.Tables {
			cp.Members[p.Table] = checkpoint.Member{OID: oid}
		}
	}
	m := &Tracker{
		schedule: s, log: log, rules: rules, known: maps.Clone(cp.Members), dirty: map[string]struct{}{},
		everNamed: map[uint32][]string{}, backlogs: map[uint32]bool{}, eventsFrom: map[uint32]checkpoint.ChangeID{},
		pollState: pollState{view: *NewView(cp, rules)},
		recordState: recordState{
			sent: map[uint32]*sentTable{}, unprobed: map[string]int{}, keyless: map[uint32]keylessRelation{},
			truncated: map[uint32]truncate{}, emptyTopic: map[uint32]bool{},
		},
		markState: markState{due: map[string]*dueName{}, warnings: w, shown: map[string]shownMarks{}, doubts: true},
	}
	m.removed = map[string]checkpoint.Topic{}
	if cp.Bindings != nil {
		m.forgotten = slices.Clone(cp.Bindings.Forgotten)
		m.eventTables = slices.Sorted(slices.Values(cp.Bindings.EventTables))
	}
	m.names = m.view.latestNames()
	for _, table := range slices.Sorted(maps.Keys(m.known)) {
		m.resume(table, m.known[table])
	}
	return m
}

func (m *Tracker) resume(table string, member checkpoint.Member) {
	if member.Entries == nil && member.Key != nil { // format 1.5 has the key of a table's first records there
		member.Wrote, member.Key = &checkpoint.Written{OID: member.OID, Key: member.Key}, nil
		m.known[table] = member
	}
	m.addName(table, member.OID)
	for _, oid := range member.Guests {
		m.addName(table, oid)
	}
	m.resumeDue(table, member)
	m.unprobed[table] = agreeingProbes
	if member.Backlog {
		m.backlogs[member.OID] = true
	}
	if lacksBeginning(member) { // from an older release
		m.dirty[table] = struct{}{}
	}
	if member.Outbox && !member.EventsFrom.IsZero() {
		m.eventsFrom[member.OID] = member.EventsFrom
	}
}

// store puts a new proof into the next checkpoint. The rest of the member describes the topic, and stays.
func (m *Tracker) store(table string, proof checkpoint.Member) {
	old, known := m.known[table]
	member := withProof(old, proof)
	member.Backlog = m.backlogs[member.OID]
	if member.Outbox {
		member.EventsFrom = m.eventsFrom[member.OID]
	}
	member.FormerKeyTypes = m.rules.formerKeyTypes(old, member)
	m.compareAgain(table)
	m.unmatch(member.OID)
	if memberstate.IsCaptured(member) {
		m.names[member.OID] = table
	}
	keyMayChange := m.rules.debezium && mayImplyOtherKey(old, member)
	if keyMayChange && m.OnKeyChange != nil {
		m.OnKeyChange(member.OID)
	}
	if old.OID != member.OID {
		if old.Outbox || old.WasOutbox {
			m.NoteEvents(old.OID)
		}
		m.releaseTopic(old)
		m.passNames(table, old.OID, member.OID)
	}
	m.putProof(table, member)
	mayHaveBeenForgotten := !known && m.forgotten.mayHave(table)
	if mayHaveBeenForgotten && !member.Outbox {
		m.markDue(table, member.OID, Need{stale.InDoubt, stale.WhyNameForgotten}, 0)
	}
}

// putProof stores a member whose proof has changed. A poll that has begun says nothing about it.
func (m *Tracker) putProof(table string, member checkpoint.Member) {
	m.addName(table, member.OID)
	m.known[table], m.dirty[table] = member, struct{}{}
	m.ownView()
	m.view.proofs[table] = &member
	m.view.stores++
	delete(m.view.trueAt, table)
}

// withProof returns a member with another proof.
func withProof(old, member checkpoint.Member) checkpoint.Member {
	if memberstate.HasLeft(member) { // it will be re-read in any case, so keep the checkpoint small
		member = checkpoint.Member{OID: member.OID, Outbox: member.Outbox, Left: member.Left}
	} else { // only SetTopic changes these
		member.Topic, member.KeyForm, member.Placement = old.Topic, old.KeyForm, old.Placement
	}
	member.Layouts, member.Marks, member.Reread, member.Stale = old.Layouts, old.Marks, old.Reread, old.Stale
	member.Repair, member.ReadAt, member.Wrote, member.Guests = old.Repair, old.ReadAt, old.Wrote, old.Guests
	member.Content = old.Content
	if old.OID != member.OID {
		member.Audit = auditstate.Decisions(old.Audit)
		return member
	}
	member.Audit = old.Audit
	if member.Outbox {
		member.Began = old.Began
	} else {
		member.WasOutbox = old.Outbox || old.WasOutbox
	}
	return member
}

func mayImplyOtherKey(old, now checkpoint.Member) bool {
	if memberstate.HasLeft(now) {
		return false
	}
	return memberstate.HasLeft(old) || !slices.Equal(old.Implied, now.Implied)
}

// leave records that a name is not captured.
func (m *Tracker) leave(table string) {
	member := m.known[table]
	member.Left = new(m.view.lastTrue(table))
	m.store(table, member)
}

// SetTopic records where a captured table's records are sent, the form of their keys, and their placement.
func (m *Tracker) SetTopic(table string, topic checkpoint.Topic, keyForm, placement string) {
	member, known := m.known[table]
	if !known || memberstate.HasLeft(member) {
		return
	}
	if member.Topic != topic || member.KeyForm != keyForm || member.Placement != placement {
		member.Topic, member.KeyForm, member.Placement = topic, keyForm, placement
		m.known[table], m.dirty[table] = member, struct{}{}
	}
}

// SetAudit stores what the audit knows about a table.
func (m *Tracker) SetAudit(table, a string) {
	m.edit(table, func(member *checkpoint.Member) { member.Audit = a })
}

// SetContent stores what a table's records contain.
func (m *Tracker) SetContent(table, content string) {
	if m.known[table].Content != content {
		m.edit(table, func(member *checkpoint.Member) { member.Content = content })
	}
}

// ReadBegins records that a table may be read now, with the stream at lsn. See checkpoint.Member.ReadAt.
func (m *Tracker) ReadBegins(oid uint32, lsn checkpoint.LSN) {
	if p, _ := m.schedule.Progress(oid); p.Request != nil && p.Request.Where == "" {
		m.edit(p.Table, func(member *checkpoint.Member) { member.ReadAt = max(lsn, m.view.lastPoll.LSN) })
	}
}

// Checkpoint stores the changed members in cp.
func (m *Tracker) Checkpoint(cp *checkpoint.Checkpoint) {
	m.finishOutboxReads()
	cp.LastPoll = m.oldestPoll()
	if len(m.dirty) == 0 {
		return
	}
	cp.Members = make(map[string]checkpoint.Member, len(m.dirty))
	for table := range m.dirty {
		member, known := m.known[table]
		if !known {
			member.Topic = m.removed[table] // see checkpoint.Member
		}
		if lacksBeginning(member) {
			member.Began = m.view.lastPoll
			m.known[table] = member
		}
		cp.Members[table] = member
	}
	clear(m.removed)
	clear(m.dirty)
}

// Dirty reports whether a member has changed since the last checkpoint.
func (m *Tracker) Dirty() bool { return len(m.dirty) > 0 }

// Finished reports whether all work is done and stored in a checkpoint.
func (m *Tracker) Finished() bool {
	for table := range m.unprobed {
		if needsProbe(m.known[table]) {
			return false
		}
	}
	return !m.Dirty() && len(m.waiting) == 0 && len(m.due) == 0
}
