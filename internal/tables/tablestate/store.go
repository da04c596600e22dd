package tablestate

import (
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/snapshot"
)

// Options configures a Store.
type Options struct {
	Schedule *snapshot.Schedule
	Warnings *Warnings
	// Aside reports whether a table is set aside.
	Aside func(oid uint32) bool
	// Changing reports whether a change of a table's partitions has not been acted on yet.
	Changing func(oid uint32) bool
	// OnKeyChange, if not nil, is called when another table takes the name of a table.
	OnKeyChange func(oid uint32)
	Logger      zerolog.Logger
}

// Findings is what catalog polls have found and no checkpoint has yet, because the stream has not passed them.
type Findings interface {
	// Proof returns the proof that waits to be stored under a name.
	Proof(table string) (_ checkpoint.Member, waits bool)
	// Differs reports whether a proof of a table waits with a difference.
	Differs(oid uint32) bool
}

// Store is the state of all tables. It only assembles its parts, each of which uses only those before it. It belongs to
// the loop's goroutine.
type Store struct {
	*Members
	*Polls
	*Names
	*WarningMarks
	*DueMarks
	*Repairs
	*Phases

	Outboxes *Outboxes
	History  *History
}

// New resumes from a checkpoint. A checkpoint of a release without members supplies only names and OIDs. The detector
// must call Attach before the Store is used.
func New(cp checkpoint.Checkpoint, o Options) *Store {
	if cp.Members == nil {
		cp.Members = map[string]checkpoint.Member{}
		for oid, p := range cp.Tables {
			cp.Members[p.Table] = checkpoint.Member{OID: oid}
		}
	}
	if o.OnKeyChange == nil {
		o.OnKeyChange = func(uint32) {}
	}
	s := assemble(cp, o)
	if cp.Bindings != nil {
		s.History.forgotten = slices.Clone(cp.Bindings.Forgotten)
		s.History.eventTables = slices.Sorted(slices.Values(cp.Bindings.EventTables))
	}
	for _, table := range slices.Sorted(maps.Keys(cp.Members)) {
		member := cp.Members[table]
		if lacksBeginning(member) { // from an older release
			s.dirty[table] = struct{}{}
		}
		s.Names.resume(table, member)
		s.DueMarks.due.resume(table, member)
	}
	return s
}

func assemble(cp checkpoint.Checkpoint, o Options) *Store {
	members, due := &Members{known: maps.Clone(cp.Members), dirty: map[string]struct{}{}}, dueNames{}
	polls := &Polls{members: members, proofs: ProofsOf(cp)}
	names := &Names{
		members: members, polls: polls, onKeyChange: o.OnKeyChange, captured: polls.proofs.LatestNames(),
		all: map[uint32][]string{}, backlogs: map[uint32]bool{}, eventsFrom: map[uint32]checkpoint.ChangeID{},
	}
	warnings := &WarningMarks{
		members: members, names: names, due: due, schedule: o.Schedule, status: o.Warnings,
		shown: map[string]shownMarks{}, doubts: true,
	}
	dues := &DueMarks{members, polls, names, warnings, nil, o.Schedule, o.Logger, due}
	return &Store{
		Members: members, Polls: polls, Names: names, WarningMarks: warnings, DueMarks: dues,
		Repairs:  &Repairs{members, polls, names, warnings, o.Schedule, o.Logger, map[uint32]bool{}},
		Phases:   &Phases{members, warnings, dues, o.Schedule, o.Aside, o.Changing},
		Outboxes: &Outboxes{members, polls, names, warnings, dues, o.Schedule, o.Logger},
		History:  &History{removed: map[string]checkpoint.Topic{}},
	}
}

// Attach connects the detector that compares the proofs. onStore is called after each [Names.StoreProof], with the
// name's former member and whether it had one.
func (s *Store) Attach(f Findings, onStore func(table string, old checkpoint.Member, known bool)) {
	s.Names.findings, s.DueMarks.findings, s.onStore = f, f, onStore
}

// Checkpoint stores the changed members in cp.
func (s *Store) Checkpoint(cp *checkpoint.Checkpoint) {
	cp.LastPoll = s.oldestPoll()
	if !s.Dirty() {
		return
	}
	cp.Members = make(map[string]checkpoint.Member, len(s.dirty))
	for table := range s.dirty {
		member, known := s.known[table]
		if !known {
			member.Topic = s.History.removed[table] // see checkpoint.Member
		}
		if lacksBeginning(member) {
			member.Began = s.LastPoll()
			s.known[table] = member
		}
		cp.Members[table] = member
	}
	clear(s.History.removed)
	clear(s.dirty)
}
