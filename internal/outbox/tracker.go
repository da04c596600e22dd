package outbox

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// TrackerOptions configures a Tracker. Without Policies no other field is needed, and the Tracker does nothing.
type TrackerOptions struct {
	Policies connector.AfterPolicies
	// Entries maps a table's OID to its outbox entry. A table that is missing is looked up by its name.
	Entries map[uint32]string
	// Targets are the tables known at the start. LoadTarget loads others, and reloads those that changed.
	// It returns nil for a dropped table.
	Targets     []*Target
	LoadTarget  func(ctx context.Context, oid uint32, entry string) (*Target, error)
	Kept        Kept // only stored
	Primary     replication.Connector
	StopTimeout time.Duration
	// OnProblem is called with the reason why rows cannot be marked, and with "" once they can.
	OnProblem func(text string)
	// OnBlocked is called when the stream starts or stops waiting for marks.
	OnBlocked func(blocked bool)
	Logger    zerolog.Logger
}

// Progress is how far the caller has processed the stream.
type Progress struct {
	Routed checkpoint.Position // after everything that was added to a batch
	Sent   checkpoint.LSN      // the server has sent everything up to here in this session
	Row    checkpoint.Place    // of the change that is passed with it
	// ByCount means that only a count says whether the open transaction's changes were delivered.
	ByCount bool
}

// Tracker remembers delivered outbox rows until they are marked or deleted (outbox[].after). It is not safe for
// concurrent use.
//
// Invariants:
//  1. A row goes to the Marker only after the Kafka transaction with its event has committed.
//  2. The confirmed LSN stays before the transaction of the oldest unmarked row, so the server resends that row
//     after a restart. Snapshot rows are never resent, so the checkpoint lists their keys.
//  3. checkpoint.After records which resent rows were dead-lettered or otherwise not delivered as events.
type Tracker struct {
	// OnDone, if not nil, is called after a job with new events. wereGone means that it found no row to delete.
	OnDone func(table string, wereGone bool)

	o      TrackerOptions
	base   context.Context // for catalog queries; not cancelled by the stop signal
	marker worker
	lanes  map[uint32]*lane // by OID
	tables map[uint32]checkpoint.AfterTable
	plans  map[*replication.Relation]*keyPlan

	head int          // all rows before this index are done
	rows []trackedRow // in delivery order
	keys []byte       // the keys of rows, concatenated
	key  []byte       // scratch buffer for the current row's key
	done int          // number of rows in state rowDone
	dead spans
	// sealed is the first change after the latest checkpoint.
	sealed rowID

	start     checkpoint.Position // at the session's start; earlier changes are not delivered again
	committed checkpoint.Position // of the last committed batch
	old       checkpoint.After    // from the checkpoint at the session's start
	oldDead   spans               // old.Dead
	batch     uint64              // number of the current batch
	delivered uint64              // number of the last committed batch
	before    checkpoint.LSN      // Progress.Sent before the open source transaction

	reads, readBytes int  // unmarked snapshot rows and the size of their keys
	storedReads      int  // snapshot rows listed in the latest checkpoint
	storedUnmarked   bool // the latest checkpoint covers a streamed row that was not marked
	ending           bool // Drained was called
	blocked          bool // the stream waits for marks

	schedule
	drainBy time.Time // when Drained stops waiting
	// Only marks of rows before drainUpTo extend drainBy. Otherwise a busy outbox would keep a run from ever ending.
	drainUpTo rowID
}

// worker is implemented by *Marker.
type worker interface {
	Do(j *Job)
	Done() <-chan *Job
	Close()
}

// trackedRow is a row that was, or is about to be, delivered.
type trackedRow struct {
	lane   *lane
	id     rowID          // zero for a snapshot row
	batch  uint64         // the batch of a snapshot row
	before checkpoint.LSN // the highest LSN to confirm while the row is unmarked
	xid    checkpoint.XID
	at, n  int // offset and length of its key in keys
	state  rowState
	fails  uint8     // failed attempts; a row with any is a suspect
	tryAt  time.Time // earliest next attempt
}

type rowState uint8

const (
	rowWaits rowState = iota
	rowPicked
	rowDone
)

// keyPlan holds the indexes of a relation's key columns. lane is nil if its rows are not marked.
type keyPlan struct {
	lane    *lane
	columns []int
	numbers []int16 // of all columns, if they are known
}

const (
	// maxUnmarked is the number of unmarked rows at which the stream pauses. They take about 20 MB, including the
	// finished rows between them.
	maxUnmarked = 100_000
	// maxStored limits the snapshot rows and the spans in a checkpoint. maxStoredBytes limits the rows' keys.
	maxStored      = 1000
	maxStoredBytes = 64 << 10
	// drainTimeout is how long the end of a run waits for marks. The next start marks the rest.
	drainTimeout = 3 * time.Second
)

// NewTracker resumes from a checkpoint. The caller must call Close.
func NewTracker(ctx context.Context, cp checkpoint.Checkpoint, o TrackerOptions) (*Tracker, error) {
	t := &Tracker{
		o: o, base: context.WithoutCancel(ctx), batch: 1, start: cp.Position, committed: cp.Position,
		lanes: map[uint32]*lane{}, tables: map[uint32]checkpoint.AfterTable{},
		plans: map[*replication.Relation]*keyPlan{}, schedule: schedule{retry: newRetryTimer()},
	}
	t.old.Done = cp.Position.Next()
	if cp.After != nil {
		t.old = *cp.After
	}
	// Carry the dead letters over: another restart may happen before the marks pass them.
	t.oldDead, t.old.Skipped = spansOf(t.old)
	t.dead, t.sealed = slices.Clone(t.oldDead), nextID(cp.Position)
	renamed, err := t.renamedTargets()
	if err != nil {
		return nil, err
	}
	for _, target := range slices.Concat(o.Targets, renamed) {
		if err := t.restore(target); err != nil {
			return nil, err
		}
	}
	for oid, known := range t.old.Tables {
		if t.lanes[oid] == nil && len(known.Rows) > 0 {
			t.o.Logger.Warn().Uint32("oid", oid).Int("rows", len(known.Rows)).
				Msg("delivered rows of an outbox table stay unmarked: marking is no longer configured, " +
					"or the table was dropped")
		}
	}
	t.marker = NewMarker(ctx, o.Primary, o.Logger.With().Str("part", "outbox").Logger())
	return t, nil
}

// renamedTargets loads the tables that were renamed while they had unmarked snapshot rows.
// The stream does not resend such rows.
func (t *Tracker) renamedTargets() ([]*Target, error) {
	var targets []*Target
	for oid, known := range t.old.Tables {
		entry := t.o.Entries[oid]
		if len(known.Rows) == 0 || t.o.Policies.Of(entry) == connector.AfterKeep ||
			slices.ContainsFunc(t.o.Targets, func(target *Target) bool { return target.OID == oid }) {
			continue
		}
		target, err := t.o.LoadTarget(t.base, oid, entry)
		if err != nil {
			return nil, err
		}
		if target != nil {
			targets = append(targets, target)
		}
	}
	return targets, nil
}

// restore starts tracking a table, with the unmarked snapshot rows that the checkpoint lists.
func (t *Tracker) restore(target *Target) error {
	t.lanes[target.OID] = newLane(target)
	stored := nextID(t.start).markFrom()
	known, ok := t.old.Tables[target.OID]
	if ok {
		stored = fromOf(known).markFrom()
	}
	stored.KeptBelow = t.o.Kept[target.OID]
	if t.tables[target.OID] = stored; !ok {
		return nil // rows delivered before marking was enabled stay unmarked
	}
	lane := t.lanes[target.OID]
	if slices.Equal(known.Key, target.ByEvent().Key) {
		lane = lane.eventLane()
	}
	if len(known.Rows) > 0 && !slices.Equal(known.Key, lane.target.Key) {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("the key of outbox table %s is %v, but the checkpoint identifies %d delivered, "+
				"unmarked rows by %v",
				target.String(), target.Key, len(known.Rows), known.Key),
			Risk: "they could not be marked, or the wrong rows would be",
			Remedy: "restore the table's old key until they are marked, or start once with after: " +
				"keep under its outbox entry, which forgets them",
		}
	}
	for _, row := range known.Rows {
		t.key = joinKey(row)
		t.add(trackedRow{lane: lane})
	}
	return nil
}

// active reports whether anything is marked at all.
func (t *Tracker) active() bool { return len(t.lanes) > 0 }

// plan returns the lane and key columns for a relation's rows.
func (t *Tracker) plan(rel *replication.Relation, at Progress) (*keyPlan, error) {
	if p := t.plans[rel]; p != nil {
		return p, nil
	}
	p := &keyPlan{}
	// Use the same entry as the router: only rows that became events may be marked.
	entry, ok := t.o.Entries[rel.OID]
	if !ok {
		entry = rel.Schema + "." + rel.Name
	}
	if t.o.Policies.Of(entry) != connector.AfterKeep {
		if p.lane = t.lanes[rel.OID]; p.lane == nil {
			// The table was created or recreated since the start, or renamed before it.
			target, err := t.o.LoadTarget(t.base, rel.OID, entry)
			if err != nil {
				return nil, err
			}
			if target != nil {
				p.lane = newLane(target)
				t.lanes[rel.OID] = p.lane
				t.tables[rel.OID] = nextID(at.Routed).markFrom()
				if known, ok := t.old.Tables[rel.OID]; ok {
					t.tables[rel.OID] = fromOf(known).markFrom()
				}
			}
		}
	}
	if p.lane != nil && p.lane.target.numbers != nil {
		var err error
		if p.numbers, err = p.lane.target.numbers(rel); err != nil {
			return nil, err
		}
	}
	if p.lane != nil && !p.find(rel) {
		// A key column is newer than the row, or is not published. Fall back to the event id.
		if p.lane = p.lane.eventLane(); !p.find(rel) {
			return nil, &checkpoint.Refusal{
				What: fmt.Sprintf("the stream does not send column %s of outbox table %s",
					p.lane.target.EventID, p.lane.target.String()),
				Risk:   "its delivered rows could not be identified for marking",
				Remedy: "publish the event id column, or set after: keep under its outbox entry",
			}
		}
	}
	if len(t.plans) > 1000 { // drop the plans of outdated RELATION messages
		clear(t.plans)
	}
	t.plans[rel] = p
	return p, nil
}

// find locates the key columns in a relation and reports whether all exist.
func (p *keyPlan) find(rel *replication.Relation) bool {
	p.columns = p.columns[:0]
	for i, name := range p.lane.target.Key {
		at := slices.IndexFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name })
		if at < 0 && p.numbers != nil {
			at = slices.Index(p.numbers, p.lane.target.columns[i])
		}
		if at < 0 {
			return false
		}
		p.columns = append(p.columns, at)
	}
	return true
}

// Begin records the start of a source transaction. The server has sent everything up to sent.
func (t *Tracker) Begin(sent checkpoint.LSN) { t.before = sent }

// Routed tracks a change that was added to the current batch. dead means that it became a dead letter.
func (t *Tracker) Routed(c *replication.Change, dead bool, at Progress) error {
	if c.Relation == nil || c.Op != replication.OpCreate && c.Op != replication.OpRead {
		return nil
	}
	p, err := t.plan(c.Relation, at)
	if err != nil || p.lane == nil {
		return err
	}
	switch {
	case c.Read == nil && dead:
		t.dead = append(t.dead, span{idOf(c, at), idOf(c, at)})
	case c.Read == nil:
		t.encodeKey(p, c)
		t.add(trackedRow{lane: p.lane, id: idOf(c, at), before: t.before, xid: c.Txn.XID})
	case !dead:
		t.encodeKey(p, c)
		t.add(trackedRow{lane: p.lane, batch: t.batch})
	}
	return nil
}

// Resent tracks a change that was delivered before the restart, because its row may still be unmarked.
func (t *Tracker) Resent(c *replication.Change, at Progress) error {
	if c.Relation == nil || c.Txn == nil || c.Op != replication.OpCreate {
		return nil
	}
	p, err := t.plan(c.Relation, at)
	if err != nil || p.lane == nil {
		return err
	}
	if at.ByCount && p.lane.target.After == connector.AfterDelete {
		return nil // the row is all that could show a missing event
	}
	id := idOf(c, at)
	if id.before(doneOf(t.old)) || id.before(fromOf(t.tables[p.lane.target.OID])) || t.oldDead.has(id) {
		return nil
	}
	for _, s := range t.old.Skipped {
		if s.Has(id.ChangeID) {
			return nil // not delivered, and never will be
		}
	}
	t.encodeKey(p, c)
	t.add(trackedRow{lane: p.lane, id: id, before: t.before, xid: c.Txn.XID})
	return nil
}

// encodeKey stores a row's key in t.key. Neither an event id nor a key column can be NULL.
func (t *Tracker) encodeKey(p *keyPlan, c *replication.Change) {
	t.key = t.key[:0]
	for _, i := range p.columns {
		t.key = AppendColumn(t.key, c.New[i].Text)
	}
}

func (t *Tracker) add(row trackedRow) {
	row.at, row.n = len(t.keys), len(t.key)
	t.keys = append(t.keys, t.key...)
	t.rows = append(t.rows, row)
	if row.id.IsZero() {
		t.reads++
		t.readBytes += row.n
	}
}

// CanRead reports whether the checkpoint has room for the key of another snapshot row.
func (t *Tracker) CanRead() bool { return t.reads < maxStored && t.readBytes < maxStoredBytes }

// CanStream reports whether the stream may continue, or must wait for marks.
func (t *Tracker) CanStream(at Progress) bool {
	full := len(t.rows)-t.done >= maxUnmarked && t.firstReady()
	if !full && len(t.dead) >= maxStored && t.dead.before(t.sealed) >= maxStored {
		t.shortenDead(t.firstUnmarked(nextID(at.Routed), at), at)
		full = t.dead.before(t.sealed) >= maxStored && t.firstReady()
	}
	if full != t.blocked {
		t.blocked = full
		t.o.OnBlocked(full)
	}
	return !full
}

// open returns the rows starting at the oldest unfinished one.
func (t *Tracker) open() []trackedRow {
	for t.head < len(t.rows) && t.rows[t.head].state == rowDone {
		t.head++
	}
	return t.rows[t.head:]
}

// firstReady reports whether the oldest unfinished row is delivered. Otherwise a wait for marks would never end.
func (t *Tracker) firstReady() bool {
	rows := t.open()
	return len(rows) > 0 && t.ready(&rows[0])
}

// ready reports whether a row's event is known to be in Kafka.
func (t *Tracker) ready(row *trackedRow) bool {
	if row.id.IsZero() {
		return row.batch <= t.delivered
	}
	return row.id.before(nextID(t.committed))
}

// firstUnmarked returns the oldest streamed change whose row may be unmarked, or next if there is none.
func (t *Tracker) firstUnmarked(next rowID, at Progress) rowID {
	if t.resending(at) {
		// Changes that were not resent yet may have unmarked rows.
		if seen := (rowID{ChangeID: checkpoint.ChangeID{CommitLSN: at.Sent}}); seen.before(next) {
			next = seen
		}
		if next.before(doneOf(t.old)) {
			next = doneOf(t.old)
		}
	}
	if row := t.oldest(); row != nil && row.id.before(next) {
		return row.id
	}
	return next
}

// Confirmable returns the highest LSN, up to limit, that may be confirmed to PostgreSQL (invariant 2).
func (t *Tracker) Confirmable(limit checkpoint.LSN, at Progress) checkpoint.LSN {
	if !t.active() {
		return limit
	}
	// After a restart, unmarked rows are known only once they were resent.
	limit = min(limit, at.Sent)
	if row := t.oldest(); row != nil {
		return min(limit, row.before)
	}
	return limit
}

// resending reports whether the stream may still send changes that were delivered before the restart.
func (t *Tracker) resending(at Progress) bool {
	return at.Routed.LSN == t.start.LSN && at.Routed.Cut == t.start.Cut
}

// oldest returns the oldest unmarked streamed row, or nil.
func (t *Tracker) oldest() *trackedRow {
	rows := t.open()
	for i := range rows {
		if row := &rows[i]; row.state != rowDone && !row.id.IsZero() {
			return row
		}
	}
	return nil
}

// shortenDead forgets the spans before the oldest unmarked row, and joins the others.
func (t *Tracker) shortenDead(unmarked rowID, at Progress) {
	t.dead = slices.Delete(t.dead, 0, t.dead.before(unmarked))
	t.joinDead(at)
}

// Checkpoint closes the current batch and sets cp.After to what a restart from cp needs.
func (t *Tracker) Checkpoint(cp *checkpoint.Checkpoint, at Progress) {
	t.batch++
	t.storedReads = 0
	next := nextID(cp.Position)
	t.sealed = next
	if !t.active() {
		return
	}
	t.storedUnmarked = t.hasUnmarked()
	done := t.firstUnmarked(next, at)
	out := &checkpoint.After{Done: done.ChangeID, DoneAt: done.at, Tables: maps.Clone(t.tables)}
	t.carryRenamed(out.Tables, at)
	t.shortenDead(done, at)
	for _, s := range t.old.Skipped {
		if out.Done.Before(s.To) {
			out.Skipped = append(out.Skipped, s)
		}
	}
	t.dead[:t.dead.before(next)].store(out) // later ones are not in Kafka, and a restart routes them again
	cp.After = out
	if t.reads > 0 {
		t.storeReads(out)
	}
}

// storeReads adds the keys of the unmarked snapshot rows to a checkpoint.
func (t *Tracker) storeReads(out *checkpoint.After) {
	lanes := map[uint32]*lane{}
	mixed := map[uint32]bool{}
	for row := range t.openReads {
		oid := row.lane.target.OID
		if known := lanes[oid]; known != nil && !slices.Equal(known.target.Key, row.lane.target.Key) {
			mixed[oid] = true
		}
		lanes[oid] = row.lane
	}
	for row := range t.openReads {
		oid, key := row.lane.target.OID, row.lane.target.Key
		texts := SplitKey(t.keys[row.at:row.at+row.n], len(key))
		if mixed[oid] { // the table's key has changed; every key includes the event id
			at := slices.Index(key, row.lane.target.EventID)
			key, texts = key[at:at+1], texts[at:at+1]
		}
		table := out.Tables[oid]
		table.Key, table.Rows = key, append(table.Rows, texts)
		out.Tables[oid] = table
		t.storedReads++
	}
}

// openReads yields the unfinished snapshot rows.
func (t *Tracker) openReads(yield func(*trackedRow) bool) {
	rows := t.open()
	for i := range rows {
		if row := &rows[i]; row.state != rowDone && row.id.IsZero() && !yield(row) {
			return
		}
	}
}

// carryRenamed keeps renamed tables in the checkpoint until resending is over. By then plan has loaded them.
func (t *Tracker) carryRenamed(tables map[uint32]checkpoint.AfterTable, at Progress) {
	if !t.resending(at) {
		return
	}
	for oid, known := range t.old.Tables {
		if _, ok := tables[oid]; !ok {
			tables[oid] = fromOf(known).markFrom()
		}
	}
}

// NeedsCheckpoint reports whether the latest checkpoint lists snapshot rows that are all marked by now.
// At the end of a run, streamed rows count too: if the slot is lost, only the checkpoint shows that they are marked.
func (t *Tracker) NeedsCheckpoint() bool {
	if t.ending && t.storedUnmarked && !t.hasUnmarked() {
		return true
	}
	return t.storedReads > 0 && t.reads == 0 && !t.busy
}

// hasUnmarked reports whether a streamed row before the latest checkpoint is unmarked.
func (t *Tracker) hasUnmarked() bool {
	row := t.oldest()
	return row != nil && row.id.before(t.sealed)
}

// Delivered records that the batch of the latest Checkpoint call was committed at the given position.
func (t *Tracker) Delivered(committed checkpoint.Position) {
	t.delivered, t.committed = t.batch-1, committed
}

// Close stops marking and withdraws the reported problems. The next session finds the unmarked rows.
func (t *Tracker) Close() {
	t.marker.Close()
	if len(t.o.Policies) > 0 {
		t.o.OnProblem("")
		t.o.OnBlocked(false)
	}
}

// BatchFull reports whether the current batch must be delivered because a checkpoint cannot hold more dead letters.
func (t *Tracker) BatchFull() bool {
	return len(t.dead) >= maxStored && len(t.dead)-t.dead.before(t.sealed) >= maxStored
}
