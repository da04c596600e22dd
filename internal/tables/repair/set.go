package repair

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Options configures a Set.
type Options struct {
	Schedule   *snapshot.Schedule
	Members    *tablestate.Store
	Detector   Detector
	Selection  *snapshot.Selection
	Sweep      sweep.Options
	Skip       []replication.Op // source.skip
	Keys       sweep.KeyReader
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

// Set holds the repairs of all tables. It turns marks and an operator's commands into work for its parts, and passes on
// the events of the loop, to whose goroutine it belongs.
type Set struct {
	o        Options
	schedule *snapshot.Schedule
	members  *tablestate.Store

	tables      *tables
	report      *reporter
	first       *firstReads
	whole       *wholeReads
	comparisons *comparisons

	sends sweep.SenderOptions

	now        time.Time // of the last Step
	unapproved int
	showsWork  bool // the status has had a comparison or a sweep at the last poll
}

// New returns a Set for a session that continues after committed. Call Step and Resume before anything is delivered.
func New(o Options, committed checkpoint.Position) *Set {
	ts := &tables{
		schedule: o.Schedule, members: o.Members, selection: o.Selection, records: o.Sweep.Format.Router,
		compares: o.Compare != nil, log: o.Logger, skip: o.Skip, topic: o.Topic, aside: o.Aside, changing: o.Changing,
		tracksPartitions: o.TracksPartitions, setToKeep: o.KeepsPartitions, lookUp: o.Describe,
		truncated: map[string]*replication.Relation{},
	}
	report := &reporter{
		tables: ts, members: o.Members, detector: o.Detector, deleteLimit: o.Sweep.Limits.Deletes, log: o.Logger,
		count: o.Count, onKept: o.OnKept, onUnsent: o.OnUnsent, onRemoved: o.OnRemoved, onUndecided: o.OnUndecided,
	}
	first := &firstReads{
		tables: ts, report: report, schedule: o.Schedule, members: o.Members, detector: o.Detector,
		ledgers: map[uint32]*ledger{},
	}
	cs := &comparisons{
		tables: ts, report: report, schedule: o.Schedule, members: o.Members, detector: o.Detector, sweeps: o.Sweep,
		compare: o.Compare, received: o.Received, needsCheckpoint: o.NeedsCheckpoint, onChange: o.OnChange,
		background: cmp.Or(o.Background, &Background{}), waits: map[uint32]wait{}, log: o.Logger,
	}
	whole := &wholeReads{
		tables: ts, report: report, schedule: o.Schedule, members: o.Members, detector: o.Detector, sweeps: o.Sweep,
		discard: cs.discard, closeLedger: first.closeLedger, received: o.Received, onRead: o.OnRead, onChange: o.OnChange,
		sweepFrom: map[uint32]int{}, log: o.Logger,
	}
	o.Sweep.Rate = &cs.background.rate
	sends := sweep.SenderOptions{Sweep: o.Sweep, Tables: ts, Reader: o.Keys}
	afterReads, afterComparisons := o.Sweep, sends
	if b := o.Background; b != nil {
		afterReads.Shelf, afterComparisons.Sweep.Shelf = &b.shelves[0], &b.shelves[1]
	}
	whole.sweeper = sweep.New(afterReads, whole, committed)
	cs.whole, cs.sender = whole, sweep.NewSender(afterComparisons, committed)
	cs.adopt(committed)
	return &Set{
		o: o, schedule: o.Schedule, members: o.Members, sends: sends,
		tables: ts, report: report, first: first, whole: whole, comparisons: cs,
	}
}

// SenderOptions returns the options with which repairs send a difference. With them, the audit shares the rate of the
// repairs, and keeps the same rows.
func (s *Set) SenderOptions() sweep.SenderOptions { return s.sends }

// Idle reports whether no repair and no comparison is left.
func (s *Set) Idle() bool { return s.whole.sweeper.Idle() && !s.members.InDoubt() }

// Dispatch starts the jobs that are due.
func (s *Set) Dispatch() {
	s.whole.sweeper.Dispatch()
	s.comparisons.sender.Deletes.Dispatch()
	s.comparisons.continueRows()
}

// Sending must be called with each batch before it is delivered, once its checkpoint is taken.
func (s *Set) Sending(b *router.Batch, at checkpoint.Position) {
	s.comparisons.sending(at)
	s.comparisons.sender.Deletes.Sending(b, at)
	s.whole.sweeper.Sending(b, at)
}

// Delivered records that the batch is committed.
func (s *Set) Delivered() {
	s.comparisons.sender.Deletes.Delivered()
	s.whole.sweeper.Delivered()
	s.comparisons.delivered()
}

// Close releases the temporary files of a sweep. None of its jobs may be running.
func (s *Set) Close() {
	s.whole.sweeper.Close()
	s.comparisons.sender.Deletes.Close()
}

// Step must begin each round of updates. It tells the Sweeper which reads have ended.
func (s *Set) Step(now time.Time) {
	s.now, s.whole.now = now, now
	s.whole.follow()
}

// Admit gives a repair to each waiting read that is meant to repair its table, and has none yet. Its request has come
// through the checkpoint topic. Admit returns the waits that may end.
func (s *Set) Admit(waits []snapshot.Wait) []snapshot.Wait {
	return slices.DeleteFunc(waits, func(w snapshot.Wait) bool {
		p, _ := s.schedule.Progress(w.OID)
		if p.Request != nil && !s.whole.readsFor(p.Table, p.Request.ID) {
			s.first.closeLedger(w.OID) // a request sends every row
			s.whole.admit(w.OID, p)
		}
		return s.whole.holds(w.OID)
	})
}

// Next is sweep.Sweeper.Next.
func (s *Set) Next(b *router.Batch, route func(sweep.Table, *replication.Repair) error) (bool, error) {
	if found, err := s.whole.sweeper.Next(b, route); found || err != nil {
		return found, err
	}
	before := b.Records()
	found, err := s.comparisons.sender.Deletes.Next(b, route)
	s.comparisons.unsent = s.comparisons.unsent || b.Records() > before
	return found, err
}

// Rejected is for a table whose row has become a dead letter because the registry rejects its schema. So would all
// others. If the read is an automatic one, Rejected marks the table and returns true. The caller must then cancel it.
func (s *Set) Rejected(oid uint32) bool {
	def, published := s.schedule.Table(oid)
	if !published || def.Outbox {
		return false
	}
	if s.comparisons.sendingOf(oid) != nil {
		s.comparisons.closeQuestion(def)
	} else if p, _ := s.schedule.Progress(oid); !tablestate.IsAutomatic(p.Request) {
		return false
	}
	const why = "the schema registry rejects its schema, so a re-read would only make dead letters"
	s.report.unswept(def.String(), oid, why, stale.ReplaceWithSchema)
	return true
}

// Sent must follow Passing if the change has become a record of its table.
func (s *Set) Sent(c *replication.Change) {
	s.comparisons.unsent = s.comparisons.unsent || c.Read != nil
	s.first.sent(c)
}

// Yield must precede a read that completes rows of the stream. That read replaces the one of a difference.
func (s *Set) Yield(t snapshot.Table) {
	s.whole.follow()
	s.comparisons.yield(t)
}
