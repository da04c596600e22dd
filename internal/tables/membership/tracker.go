package membership

import (
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Tracker compares polls and records with the members of a tablestate.Store, and marks those that may need a repair.
// Nothing that it holds itself is stored. It belongs to the loop's goroutine.
//
// Invariants:
//
//  1. A new proof enters the checkpoint only with its mark, or if it needs none. A restart therefore finds either the
//     mark or the same difference again. That of an outbox table enters only once its missed events are read.
//  2. A record enters the topic only with the checkpoint that has its Member.Wrote, and the mark that it has caused.
type Tracker struct {
	// IsOutbox must be set. It reports whether the rows of a relation are events.
	IsOutbox func(*replication.Relation) bool
	// OnKeyChange, if not nil, is called when a table's Member.Implied changes.
	OnKeyChange func(oid uint32)
	// ChosenKey, if not nil, returns the key columns that `types: debezium` has given the record of a change.
	ChosenKey func(*replication.Change) []string

	state    *tablestate.Store
	schedule *snapshot.Schedule
	log      zerolog.Logger
	rules    Rules

	pollState
	recordState
	goneState

	schemaOutdatedAt checkpoint.LSN
}

// pollState is the part of a Tracker that is about proofs. Its maps are by schema.table.
type pollState struct {
	waiting  waitingFindings // shared with the Store, so never replaced
	unjudged map[string]bool // by the last poll
	missed   map[string]bool // names without a proof that the last poll did not find
}

// recordState is the part of a Tracker that is about records.
type recordState struct {
	sent      map[uint32]*sentTable
	unprobed  map[string]int // the probes that are left; see ProbeKeys
	keyless   map[uint32]keylessRelation
	borrower  *replication.Relation // the last that LendKey has given a key
	truncated map[uint32]truncate   // by OID, the last in the stream
	shared    sharedKeys
}

// NewTracker returns the Tracker of a Store, and attaches it.
func NewTracker(state *tablestate.Store, rules Rules, s *snapshot.Schedule, log zerolog.Logger) *Tracker {
	m := &Tracker{
		state: state, schedule: s, log: log, rules: rules, pollState: pollState{waiting: waitingFindings{}},
		recordState: recordState{
			sent: map[uint32]*sentTable{}, unprobed: map[string]int{}, keyless: map[uint32]keylessRelation{},
			truncated: map[uint32]truncate{},
		},
	}
	for table := range state.All() {
		m.unprobed[table] = agreeingProbes
	}
	state.Attach(m.waiting, m.onStore)
	return m
}

// store puts a new proof into the next checkpoint.
func (m *Tracker) store(table string, proof checkpoint.Member) {
	if checkpoint.HasLeft(proof) { // it will be re-read in any case, so keep the checkpoint small
		proof = checkpoint.Member{OID: proof.OID, Outbox: proof.Outbox, Left: proof.Left}
	}
	old := m.state.Member(table)
	proof.FormerKeyTypes = m.rules.formerKeyTypes(old, proof)
	keyMayChange := m.rules.debezium && mayImplyOtherKey(old, proof)
	if keyMayChange && m.OnKeyChange != nil {
		m.OnKeyChange(proof.OID)
	}
	if sentEvents := old.Outbox || old.WasOutbox; sentEvents && old.OID != proof.OID {
		m.state.History.NoteEvents(old.OID)
	}
	m.state.StoreProof(table, proof)
}

// onStore follows each new proof, also that of a name which a mark has introduced.
func (m *Tracker) onStore(table string, old checkpoint.Member, known bool) {
	m.unmatch(old.OID)
	m.compareAgain(table)
	mayHaveBeenForgotten := !known && m.state.History.MayHaveForgotten(table)
	if member := m.state.Member(table); mayHaveBeenForgotten && !member.Outbox {
		m.state.MarkDueAt(table, member.OID, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyNameForgotten}, 0)
	}
}

func mayImplyOtherKey(old, now checkpoint.Member) bool {
	if checkpoint.HasLeft(now) {
		return false
	}
	return checkpoint.HasLeft(old) || !slices.Equal(old.Implied, now.Implied)
}

// leave records that a name is not captured.
func (m *Tracker) leave(table string) {
	member := m.state.Member(table)
	member.Left = new(m.state.LastTrue(table))
	m.store(table, member)
}

// Finished reports whether all work is done and stored in a checkpoint.
func (m *Tracker) Finished() bool {
	for table := range m.unprobed {
		if needsProbe(m.state.Member(table)) {
			return false
		}
	}
	return !m.state.Dirty() && len(m.waiting) == 0 && len(m.state.DueNames()) == 0
}
