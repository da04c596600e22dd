package repair

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/detect/content"
	"github.com/walrelay/walrelay/internal/repair/audit"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Options configures a Set.
type Options struct {
	Schedule   *plan.Schedule
	Members    *tablestate.Store
	Detector   Detector
	Selection  *plan.Selection
	Sweep      sweep.Options
	Skip       []replication.Op // source.skip
	Keys       KeyReader
	Background *Background   // may be nil
	Compare    audit.Compare // nil if tables cannot be compared with their topics
	// Topic identifies a table's topic.
	Topic func(schema, table string) checkpoint.Topic
	// Received returns the LSN up to which the stream has sent everything.
	Received func() checkpoint.LSN
	// NeedsCheckpoint, if not nil, reports whether the tables have changed since the last checkpoint was taken.
	NeedsCheckpoint func() bool
	// Aside reports whether a table is set aside.
	Aside func(oid uint32) bool
	// Changing reports whether a change of a table's partitions has not been acted on yet.
	Changing func(oid uint32) bool
	// Describe returns a table as it is published, or nil.
	Describe func(ctx context.Context, oid uint32) (*replication.Relation, error)
	// OnRead is called for each automatic read, which will contain the table's earlier changes.
	OnRead func(oid uint32)
	// Count is called for each automatic repair.
	Count func(cause string)
	// OnUnsent is called after CompareOutbox, unless each row has its event.
	OnUnsent func(t snapshot.Table, partitions string)
	// KeepsPartitions, if not nil, is partitions.Tracker.Keeps, and TracksPartitions its Tracks.
	KeepsPartitions  func(snapshot.Table) bool
	TracksPartitions func(oid uint32) bool
	// OnRemoved is called after CompareRemoved if the topic has extra keys, and OnUndecided if that is not known.
	OnRemoved, OnUndecided func(t snapshot.Table, doubt stale.Mark)
	// OnKept is audit.Auditor.KeepRows.
	OnKept func(snapshot.Table, time.Time)
	// OnChange is called when the progress of a repair has changed.
	OnChange func()
	Logger   zerolog.Logger
}

// Set holds the repairs of all tables. It belongs to the loop's goroutine.
type Set struct {
	o        Options
	records  router.Options // the settings with which records are written
	schedule *plan.Schedule
	members  *tablestate.Store
	sweeper  *sweep.Sweeper // after reads
	deleter  *sweep.Sweeper // after comparisons

	background  *Background
	waits       map[uint32]wait // by OID
	waitCount   uint64
	polls       int
	awaitedPoll int            // see awaitPolls
	sweepFrom   map[uint32]int // by OID; see awaitsPartitions
	showsWork   bool           // the status has had a comparison or a sweep at the last poll

	now        time.Time // of the last Step
	reads      int       // that Reconcile has ordered
	unapproved int
	inFlight   bool // a batch is being delivered
	unsent     bool // the current batch has records of a read or a repair
	// truncated holds the definitions of truncated tables, which may be dropped before they are swept.
	truncated map[string]*replication.Relation
	described *replication.Relation // of the table that is swept
	lastRead  *replication.Relation // of the last snapshot row

	ledgers    map[uint32]*ledger // of the first reads, by OID
	ledgerRows int                // in all of them
}

// New returns a Set for a session that continues after committed. Call Step and Resume before anything is delivered.
func New(o Options, committed checkpoint.Position) *Set {
	s := &Set{o: o, schedule: o.Schedule, members: o.Members, truncated: map[string]*replication.Relation{}}
	s.records = o.Sweep.Format.Router
	s.ledgers, s.sweepFrom = map[uint32]*ledger{}, map[uint32]int{}
	s.background, s.waits = cmp.Or(o.Background, &Background{}), map[uint32]wait{}
	o.Sweep.Rate = &s.background.rate
	afterReads, afterComparisons := o.Sweep, o.Sweep
	if b := o.Background; b != nil {
		afterReads.Shelf, afterComparisons.Shelf = &b.shelves[0], &b.shelves[1]
	}
	s.sweeper, s.deleter = sweep.New(afterReads, s, committed), sweep.New(afterComparisons, deleteHost{s}, committed)
	s.adopt(committed)
	return s
}

// Reads reports whether the read of a table is part of a repair.
func (s *Set) Reads(table string, oid uint32) bool { return s.sweeper.ReadOf(table, oid).Reading }

// Idle reports whether no repair and no comparison is left.
func (s *Set) Idle() bool { return s.sweeper.Idle() && !s.members.InDoubt() }

// Dispatch starts the jobs that are due.
func (s *Set) Dispatch() {
	s.sweeper.Dispatch()
	s.deleter.Dispatch()
	s.continueRows()
}

// Sending must be called with each batch before it is delivered, once its checkpoint is taken.
func (s *Set) Sending(b *router.Batch, at checkpoint.Position) {
	s.inFlight, s.unsent, s.background.sent = true, false, at
	s.deleter.Sending(b, at)
	s.sweeper.Sending(b, at)
}

// Delivered records that the batch is committed.
func (s *Set) Delivered() {
	s.inFlight, s.background.committed = false, s.background.sent
	s.deleter.Delivered()
	s.sweeper.Delivered()
	if j := s.background.job; j != nil && j.awaits > 0 {
		j.awaits--
		s.awaitJob()
	}
}

// Close releases the temporary files of a sweep. None of its jobs may be running.
func (s *Set) Close() {
	s.sweeper.Close()
	s.deleter.Close()
}

// sweeps reports whether a repair knows which records are old, and so ends with a sweep.
func sweeps(r checkpoint.Repair) bool { return r.Offsets != nil || !r.Truncate.IsZero() }

// facts returns what policy.Decide needs. Whether a truncate may be sent can take a request to Kafka, so that is only
// looked up if it can matter.
func (s *Set) facts(def snapshot.Table, t sweep.Table, o policy.Origin) policy.Facts {
	f := policy.Facts{
		Wanted: s.schedule.Wanted(def), Compares: s.o.Compare != nil, Keyed: t.Key != nil, KeepsRows: s.keepsRows(),
	}
	_, f.AboveLimit = s.aboveLimit(def)
	switch {
	case o == policy.Replace: // of the two ways, the one that is sure to reach every partition
		f.Truncates = s.truncates() == router.TruncatesPerPartition
		f.MayTruncate = f.Truncates && s.mayTruncate(t)
	case o == policy.Unswept || !f.Keyed:
		keeps := s.Keeps(t) || s.keepsPartitions(t) // a partition may leave before the read
		f.Truncates, f.MayTruncate = s.truncates() != router.TruncatesNone, s.mayEmpty(t) && !keeps
	}
	return f
}

func (s *Set) aboveLimit(t snapshot.Table) (rows int64, above bool) {
	p, _ := s.schedule.Progress(t.OID)
	return policy.AboveLimit(t.Estimate, p, s.o.Selection.RereadLimit)
}

// keepsRows reports whether consumers are meant to keep rows that the table no longer has.
func (s *Set) keepsRows() bool { return policy.KeepsRows(s.o.Skip) }

// mayEmpty reports whether the connector may send a truncate that nobody has asked for. Without an envelope it would
// not name its table, and so empty all that share the topic.
func (s *Set) mayEmpty(t sweep.Table) bool {
	return !s.keepsRows() && !s.hasAnonymousNeighbors(t) && s.mayTruncate(t)
}

// hasAnonymousNeighbors reports whether the records of other tables in the topic look like those of t.
func (s *Set) hasAnonymousNeighbors(t sweep.Table) bool {
	return s.records.Unwrapped && len(t.Neighbors) > 0
}

// mayTruncate reports whether the router would let a truncate into the table's topic, which others may share.
func (s *Set) mayTruncate(t sweep.Table) bool {
	may, err := s.records.MayTruncate(t.Topic, t.Schema, t.Name, t.Key != nil)
	if err != nil {
		s.o.Logger.Warn().Err(err).Stringer("table", t).Msg("cannot tell whether a topic is shared; assuming that it is")
	}
	return may
}

// truncates returns which truncates become records.
func (s *Set) truncates() router.Truncates {
	o := &s.records
	if o.Debezium != nil && o.Debezium.Truncates != router.TruncatesPerPartition {
		return o.Debezium.Truncates
	}
	e := o.Encoding
	if !e.Connect && !e.ConnectAuto {
		return router.TruncatesPerPartition
	}
	rowIsRegistered := o.Unwrapped && e.Value.Registered()
	if e.Key.Registered() || rowIsRegistered {
		return router.TruncatesOrdered // as there, the table and its topic decide
	}
	return router.TruncatesPerPartition
}

// recordKey returns the columns of a table's record keys, or nil.
func (s *Set) recordKey(table string, key []string) []string {
	candidates := [][]string{glob.Value(s.o.Selection.Keys, table), s.members.Member(table).Implied, key}
	if i := slices.IndexFunc(candidates, func(columns []string) bool { return len(columns) > 0 }); i >= 0 {
		return candidates[i]
	}
	return nil
}

// Describe returns a table as a sweep needs it.
func (s *Set) Describe(def snapshot.Table) sweep.Table {
	s.described = nil // it may be from before DDL
	t := sweep.Table{OID: def.OID, Schema: def.Schema, Name: def.Name, Key: s.recordKey(def.String(), def.Key)}
	t.Topic, t.OtherNames = s.o.Topic(t.Schema, t.Name).Name, s.members.OtherNames(t.String(), t.OID)
	t.FormerKeyTypes, t.Rows = s.members.Member(t.String()).FormerKeyTypes, def.Estimate
	cleanup := content.CleanupOf(s.members.Member(t.String()))
	t.LosesTruncates, t.Replaced = cleanup.Late(), cleanup.Replaced()
	if !s.records.Unwrapped || s.records.Sharing.Of(t.Schema, t.Name).HasHeader() {
		return t // its records name their table
	}
	for name, m := range s.members.All() {
		topic := m.Topic.Name
		if topic == "" {
			schema, table, _ := strings.Cut(name, ".")
			topic = s.o.Topic(schema, table).Name
		}
		isItself := name == t.String() || m.OID == t.OID
		writesRowsThere := topic == t.Topic && !m.Outbox
		if writesRowsThere && !isItself {
			t.Neighbors = append(t.Neighbors, s.recordKey(name, m.Key))
		}
	}
	return t
}
