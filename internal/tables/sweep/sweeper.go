package sweep

import (
	"context"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Limits bound the memory and the deletes of a Sweeper.
type Limits struct {
	Memory  int64 // bytes for the fold of a topic; the rest goes to temporary files
	Touched int   // keys that the stream may send during a fold, before the fold must catch up
	Deletes int64 // snapshot.delete-limit
	Page    int   // keys that are passed to the loop at once
}

// DefaultLimits take about 100 MB.
func DefaultLimits() Limits { return Limits{Memory: 72 << 20, Touched: 500_000, Page: 4096} }

// Options configures a Sweeper.
type Options struct {
	Format  Format
	Topics  Topics
	Run     func(Job) // such as Workers.Run
	Limits  Limits
	TempDir string // empty for the system's
	Logger  zerolog.Logger
	// TopicIDs, if not nil, returns the present IDs of those topics that have one.
	TopicIDs func(ctx context.Context, topics []string) (map[string]string, error)
	// Adopted, if not nil, returns the former children whose records count as a table's own.
	Adopted func(oid uint32) []string
	// Mixed, if not nil, gives tablestate.Authority.Mixed.
	Mixed func(Table) bool
	// Rate and Shelf may be nil. Each Sweeper needs a Shelf of its own.
	Rate  *fold.Rate
	Shelf *Shelf
}

// Obstacle is why a sweep cannot remove all rows that are gone.
type Obstacle string

// The obstacles, as they appear in messages.
const (
	NoObstacle  Obstacle = ""
	Forbidden   Obstacle = "walrelay is not authorized to read the topic"
	Denied      Obstacle = "walrelay was denied access to the topic" // perhaps only for a while, so no truncate follows
	Keyless     Obstacle = "the topic has rows without a key"
	Anonymous   Obstacle = "its earlier records may belong to another table or connector"
	DeadLetters Obstacle = "too many of its rows became dead letters"
	Failed      Obstacle = "its sweep failed (see the log)"
)

// Host owns the tables. The Sweeper calls it on the loop's goroutine.
type Host interface {
	// StoreRepair puts the state of a table's repair into the next checkpoint.
	StoreRepair(t Table, r *checkpoint.Repair)
	// Reading reports whether a table is being read, or is about to be.
	Reading(t Table) bool
	// Obstructed is called if the table's read, which has not begun, cannot be followed by a sweep.
	Obstructed(t Table, r checkpoint.Repair, why Obstacle)
	// Swept is called when a repair has ended.
	Swept(t Table, r checkpoint.Repair, o Outcome)
	// Keeps reports whether an operator has decided to keep rows that a table has lost.
	Keeps(t Table) bool
}

// Sweeper takes repairs from the note of a topic's end offsets to the last delete. It belongs to the loop's goroutine,
// and does no I/O there. One topic is folded at a time.
//
// Invariants:
//
//  1. A repair's offsets are listed after everything before it is committed, and before its read is released. So every
//     untrustworthy record is below them, and every row that exists gets a record above them or is in Repair.Kept.
//  2. A fold starts or catches up only while no batch is in flight. So a record is either below the fold's end, or
//     in a batch that the Sweeper scans. A key in such a batch is not deleted.
//  3. Deletes are emitted between source transactions, after the current batch is scanned. So no record of the key can
//     come between the decision and the delete.
//  4. Nothing about a fold is stored. The next session continues or repeats it, and finds the committed deletes.
//  5. A scan cannot decode keys, so it misses another spelling of one. A sweep that has deleted beside the stream
//     therefore ends only after a search of all parts has seen those deletes, and the records before them.
//  6. A repair's offsets have their topic's ID, and make no record old in a topic that was created again.
type Sweeper struct {
	o    Options
	host Host

	repairs map[string]*repair // by schema.table
	listing bool               // a job lists offsets
	// listDelay is how long the next one waits, because the last has failed for some topics.
	listDelay time.Duration
	folding   *folding
	// censuses holds, by topic, that of the last finished fold.
	censuses map[string]census

	inFlight    bool
	checkpoints int                 // begun so far
	committed   checkpoint.Position // of the last one that is delivered
	sent        checkpoint.Position // of the last one that was begun
	until       atomic.Uint64       // no record has a higher commit LSN in its position
	backoff     connect.Backoff
	seed        maphash.Seed
}

type repair struct {
	table Table
	checkpoint.Repair
	wantsOffsets bool
	storedBy     int // the checkpoint that has this state
	// besideStream is the checkpoint of the last delete that has followed records which were only scanned.
	besideStream int
	deleted      int64
	only         fold.Places // see Delete
	allOwn       bool
	byProducer   bool
	asked        bool
}

func (s *Sweeper) authority(r *repair) tablestate.Authority {
	return tablestate.Authority{
		Approved: r.Approved, Empties: r.Reason == tablestate.CauseRequest || Streamed(r.Truncate),
		Asked: r.asked, Kept: s.host.Keeps(r.table), Mixed: s.o.Mixed != nil && s.o.Mixed(r.table),
	}
}

// AtRead returns the place of a read's records. They have the highest position of their commit LSN.
func AtRead(commit checkpoint.LSN) checkpoint.Cut {
	return checkpoint.Cut{CommitLSN: commit, Changes: math.MaxUint64}
}

// Streamed reports whether checkpoint.Repair.Truncate is one of the application, and not that of a whole read.
func Streamed(truncate checkpoint.Cut) bool {
	return !truncate.IsZero() && truncate != AtRead(truncate.CommitLSN)
}

// New returns a Sweeper for a session that continues after committed.
func New(o Options, host Host, committed checkpoint.Position) *Sweeper {
	return &Sweeper{
		o: o, host: host, repairs: map[string]*repair{}, censuses: map[string]census{},
		committed: committed, seed: maphash.MakeSeed(),
		backoff: connect.Backoff{Initial: time.Second, Max: time.Minute},
	}
}

// Begin starts or resumes the repair of a table, in place of an earlier one. If listOffsets is true, the table's read
// must wait while Holds is true.
func (s *Sweeper) Begin(t Table, r checkpoint.Repair, listOffsets bool) {
	s.Forget(t.String())
	s.repairs[t.String()] = &repair{table: t, Repair: r, wantsOffsets: listOffsets}
	s.store(s.repairs[t.String()])
}

// Forget ends a repair without telling the Host.
func (s *Sweeper) Forget(table string) {
	s.Refold(table)
	delete(s.repairs, table)
}

// Refold discards the fold of a table, if it has one. The next begins with the Host's current decisions.
func (s *Sweeper) Refold(table string) {
	if f := s.folding; f != nil && f.repair == s.repairs[table] {
		f.dropped, f.page = true, nil
		if f.busy {
			f.cancel()
		}
	}
}

func (s *Sweeper) store(r *repair) {
	r.storedBy = s.checkpoints + 1
	s.host.StoreRepair(r.table, new(r.Repair))
}

// Each calls f for each repair, which may end it.
func (s *Sweeper) Each(f func(Table, checkpoint.Repair)) {
	if len(s.repairs) == 0 {
		return
	}
	for _, table := range slices.Sorted(maps.Keys(s.repairs)) {
		f(s.repairs[table].table, s.repairs[table].Repair)
	}
}

// Repair returns the repair of a table, and whether it has one.
func (s *Sweeper) Repair(table string) (checkpoint.Repair, bool) {
	if r := s.repairs[table]; r != nil {
		return r.Repair, true
	}
	return checkpoint.Repair{}, false
}

// ReadOf returns the repair under a name if it awaits the read of the table with this OID, and otherwise a zero one.
// A read keeps the name under which it was scheduled, and another table may be repaired under that name by now.
func (s *Sweeper) ReadOf(table string, oid uint32) checkpoint.Repair {
	if r := s.repairs[table]; r != nil && r.table.OID == oid && r.Reading {
		return r.Repair
	}
	return checkpoint.Repair{}
}

// Idle reports whether no repair is left.
func (s *Sweeper) Idle() bool { return len(s.repairs) == 0 }

// Holds reports whether a table's read must wait for the offsets of its topic.
func (s *Sweeper) Holds(table string) bool {
	r := s.repairs[table]
	return r != nil && r.wantsOffsets
}

// Emptied records that the read of a table needs no sweep, or cannot have one. The table must have a repair.
func (s *Sweeper) Emptied(table string) {
	r := s.repairs[table]
	r.Offsets, r.Truncate, r.Kept = nil, checkpoint.Cut{}, nil
	s.store(r)
}

// Truncated makes the records up to an unsent truncate count as old. The table must have a repair. A fold that is
// running continues, and another follows: frequent truncates must not keep it from ever ending.
func (s *Sweeper) Truncated(table string, at checkpoint.Cut) {
	r := s.repairs[table]
	r.Truncate, r.Kept = at, nil
	s.store(r)
}

const (
	// maxKept limits Repair.Kept, which is in every checkpoint.
	maxKept = 500
	// keptUnknown is in Repair.Kept if that lacks keys.
	keptUnknown = 0
)

// Keep records that the row of a key exists, although it became a dead letter. key is nil if it is unknown.
func (s *Sweeper) Keep(table string, key []byte) {
	r, hash := s.repairs[table], hashOf(key)
	switch {
	case r == nil || !r.Reading || slices.Contains(r.Kept, hash) || slices.Contains(r.Kept, keptUnknown):
		return
	case key == nil || len(r.Kept) >= maxKept:
		r.Kept = []uint64{keptUnknown}
	default:
		r.Kept = append(slices.Clip(r.Kept), hash)
	}
	s.store(r)
}

// ReadDone records that every row of a table has been emitted.
func (s *Sweeper) ReadDone(table string) {
	r := s.repairs[table]
	r.Reading = false
	switch empty := !slices.ContainsFunc(r.Offsets, func(o int64) bool { return o > 0 }); {
	case empty && r.Truncate.IsZero():
		s.end(r, Outcome{})
	case slices.Contains(r.Kept, keptUnknown):
		s.end(r, Outcome{Obstacle: DeadLetters})
	default:
		s.store(r)
	}
}

func (s *Sweeper) end(r *repair, o Outcome) {
	s.Forget(r.table.String())
	o.Deleted = r.deleted
	s.host.Swept(r.table, r.Repair, o)
}

// Sending must be called with each batch before it is delivered, once its checkpoint is taken.
func (s *Sweeper) Sending(b *router.Batch, at checkpoint.Position) {
	if f := s.folding; f != nil && f.outcome == nil {
		s.scan(f, b)
		f.scanned = 0
	}
	s.inFlight, s.sent = true, at
	s.checkpoints++
	s.until.Store(uint64(max(at.LSN, at.Cut.CommitLSN)))
}

// Delivered records that the batch is committed.
func (s *Sweeper) Delivered() {
	s.inFlight, s.committed = false, s.sent
	s.Dispatch()
}

// scan remembers the keys that b has gained in the topic that is folded.
func (s *Sweeper) scan(f *folding, b *router.Batch) {
	records := b.Prefix()
	for i := f.scanned; i < len(records) && !f.behind; i++ {
		if r := &records[i]; r.Topic().Name == f.repair.table.Topic {
			f.touched[maphash.Bytes(s.seed, b.Key(r))] = struct{}{}
			f.behind = len(f.touched) > s.o.Limits.Touched
		}
	}
	f.scanned = max(f.scanned, len(records))
}

// Dispatch starts the jobs that are due.
func (s *Sweeper) Dispatch() {
	if f := s.folding; f != nil && f.dropped && !f.busy {
		s.closeFold()
	}
	if !s.inFlight && len(s.repairs) > 0 {
		s.listOffsets()
		s.startFold()
	}
	switch f := s.folding; {
	case f == nil || f.busy:
	case f.behind && !s.inFlight && s.checkpoints >= f.covers:
		s.catchUp(f)
	case !f.behind && f.outcome != nil:
		s.run(f, f.keys.searchRest, func() { s.foldDone(f) })
	case !f.behind && len(f.page) == 0:
		s.nextPage(f)
	}
}

func (s *Sweeper) logRetry(topic string, err error) {
	s.o.Logger.Warn().Err(err).Str("topic", topic).Msg("cannot read a topic to repair it; retrying")
}

func (s *Sweeper) source(r *repair) *source {
	source := newSource(s.o.Format, r.table, r.Request == "" && r.Truncate.IsZero() && r.only == nil)
	source.Adopt(s.adopted(r.table)...)
	return source
}

func (s *Sweeper) adopted(t Table) []string {
	if s.o.Adopted == nil {
		return nil
	}
	return s.o.Adopted(t.OID)
}

// Close releases temporary files, or leaves them on the Shelf. No job may be running.
func (s *Sweeper) Close() {
	if s.folding != nil && !s.shelve() {
		s.closeFold()
	}
}

// reachedLimit reports whether a further delete of a repair would exceed snapshot.delete-limit.
func (s *Sweeper) reachedLimit(r *repair) bool {
	limit := s.o.Limits.Deletes
	return limit > 0 && r.deleted >= limit && s.authority(r).Limited()
}

// Next calls route with the next key to delete, and reports whether there was one. route must append the records to
// the current batch b. The stream must be between source transactions.
func (s *Sweeper) Next(b *router.Batch, route func(Table, *replication.Repair) error) (bool, error) {
	f := s.folding
	if f == nil || len(f.page) == 0 || s.host.Reading(f.repair.table) {
		return false, nil
	}
	defer func() {
		if len(f.page) == 0 || f.behind {
			s.Dispatch()
		}
	}()
	s.scan(f, b)
	// Invariant 3: the rows of this round cannot be scanned yet. They may come from a later read of the same table.
	for f.scanned >= b.Records() && !f.behind && len(f.page) > 0 {
		gone, r := f.page[0], f.repair
		f.page = f.page[1:]
		if _, touched := f.touched[maphash.Bytes(s.seed, gone.key)]; touched {
			continue
		}
		if gone.standIn { // it deletes no row, so no limit counts it
			err := route(r.table, &replication.Repair{Reason: extras.RepairStandIn, Key: gone.key, Partition: gone.partition})
			f.scanned = b.Records()
			return true, err
		}
		if s.reachedLimit(r) {
			s.Refold(r.table.String()) // the next fold counts the keys that must wait
			break
		}
		r.deleted++
		if !r.Again && f.keys.mayBeFormerKey(gone) {
			r.Again = true
			s.store(r)
		}
		err := route(r.table, &replication.Repair{
			Reason: r.Reason, Key: gone.key, Columns: gone.columns, Partition: gone.partition,
		})
		sent := b.Records() > f.scanned
		if sent && len(f.touched) > 0 && r.only == nil { // an audit folds only the keys that it may delete
			r.besideStream = s.checkpoints + 1
		}
		f.scanned = b.Records() // the same key may be live in another partition, too
		return true, err
	}
	return false, nil
}
