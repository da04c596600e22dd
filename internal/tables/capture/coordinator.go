package capture

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// Readers executes read orders. *snapshot.Readers implements it.
type Readers interface {
	Do(*snapshot.Order)
	Chunks() <-chan *snapshot.Chunk
	Recycle(*snapshot.Chunk)
}

// Options configures a Coordinator.
type Options struct {
	Planner     *Planner
	Hidden      *HiddenColumns
	State       *State
	Limits      router.Limits
	Skip        []replication.Op               // source.skip
	Skips       func(*replication.Change) bool // source.skip-unchanged; may be nil
	SignalTable string                         // source.signal-table
	// SetAsideIncompatible is format.schema-registry.on-incompatible: set-aside.
	SetAsideIncompatible bool
	Rules                membership.Rules
	Settings             content.Settings
	// Compare, if not nil, finds the rows that a repair must send. Background may be nil.
	Compare    audit.Compare
	Background *repair.Background
	// Keys is nil unless records have Debezium's keys.
	Keys *lookup.Keys
	// OnKeyChange, if not nil, is router.Router.ForgetKey.
	OnKeyChange func(oid uint32)
	// Lineage, if not nil, inspects the tables that the stream introduces, and is stored in the checkpoint.
	Lineage *lookup.Selection
	// OnPartition is called for each partition of a table whose partitions have changed.
	OnPartition func(oid, root uint32)
	Sweep       sweep.Options
	Audit       audit.Options
	// KeepsKeys, if not nil, is kafka.Topics.KeepsKeys.
	KeepsKeys func(topic string) (keeps, known bool)
	// Topic identifies a table's topic for the checkpoint.
	Topic  func(schema, table string) checkpoint.Topic
	Logger zerolog.Logger
}

// parts is what the Coordinator and its components share.
type parts struct {
	o          Options
	settings   router.Options // the same value as the router has
	merger     *snapshot.Merger
	schedule   *snapshot.Schedule
	members    *tablestate.Store
	detector   *membership.Tracker
	partitions *partitions.Tracker
	repairs    *repair.Set
	// held has the changes of tables that are read whole. They are delivered after the table's rows.
	held map[uint32]*router.Batch
}

// Coordinator passes the stream's changes to the Merger, and the Merger's orders to the readers. It belongs to the loop's
// goroutine. It gets the time as a parameter, except in Resume and to date a request.
//
// Call NewCoordinator, Resume and Start, in that order.
type Coordinator struct {
	// Rows adds what has been read, and the deletes of repairs, to the loop's batches.
	Rows *Emitter
	// PartialRows must see what has become of each change and row.
	PartialRows *PartialRows

	parts
	requests *snapshot.Requests
	report   *snapshot.Reporter
	waits    atomic.Pointer[sharedWaits]     // the CatalogWatcher reads them
	proofs   atomic.Pointer[membership.View] // the same
	awaited  chan struct{}                   // see CatalogWatcher.Awaited
	audit    *audit.Auditor

	roster     roster
	controls   controls
	signals    signalTable
	entering   enteringRows
	countedCut countedCut
	former     formerOutboxes
	unclaimed  unclaimedOutboxes
	followed   followed
	old        oldRecords
	bindings   storedBindings
	gaps       gaps
	renewal    Renewal

	slotSnapshot string              // for the checkpoint; empty once it is no longer needed
	sending      checkpoint.Position // of the last checkpoint
	xid          checkpoint.XID      // of the open source transaction
	received     checkpoint.LSN      // the stream has sent everything up to here
	// A restart rebuilds the Merger's memory from changes that the server sends again. These limit what may be
	// confirmed: confirmable now, and confirmableNext once the batch in flight is committed.
	confirmable, confirmableNext checkpoint.LSN
}

// NewCoordinator returns a Coordinator without tables, for a stream that starts at from.
func NewCoordinator(
	ctx context.Context, cp checkpoint.Checkpoint, from checkpoint.LSN, o Options,
) (*Coordinator, error) {
	selection, records := o.Planner.Selection, o.Sweep.Format.Router
	g := &Coordinator{
		parts:        parts{o: o, settings: records, held: map[uint32]*router.Batch{}},
		slotSnapshot: cp.SlotSnapshot, received: from, awaited: make(chan struct{}, 1),
		bindings: storedBindings{lineage: o.Lineage, stored: cp.Bindings, next: cp.Bindings},
	}
	mo := snapshot.Options{
		ChunkRows: selection.Rows, ChunkBytes: selection.Bytes, Readers: selection.Readers, Order: selection.Order,
		Delivered: cp.Position, Flushed: o.Planner.Standby, Skip: o.Skip, Skips: o.Skips,
		Replica: selection.ReplicaDSN != "", ImpliedKeys: o.Keys != nil, FirstRows: g.roster.firstRows,
		Omits: o.omitted, HidesKey: selection.HidesKey,
		MaySkip: func(t snapshot.Table) bool { return glob.All(records.SkipUnchanged, t.String()) != nil },
		Discover: func(rel *replication.Relation) (snapshot.Table, checkpoint.TableProgress, bool) {
			t, found := g.roster.discover(ctx, rel, g.xid)
			return t, checkpoint.TableProgress{State: checkpoint.TableWaiting}, found
		},
	}
	if cp.SlotSnapshot != "" {
		var err error
		if mo.SlotSnapshot, err = snapshot.ParseMVCC(cp.SlotSnapshot); err != nil {
			return nil, fmt.Errorf("read the slot's snapshot from the checkpoint: %w", err)
		}
	}
	if book := o.Planner.Mappings; book != nil {
		mo.FindRenamed = book.Find
	}
	g.merger = snapshot.NewMerger(mo, from)
	g.assemble(cp)
	state, err := gapstate.Of(cp)
	if err != nil {
		return nil, err
	}
	g.gaps = gaps{parts: g.parts, state: state, intact: map[string]int{}}
	if filters := gapstate.HashFilters(selection.Filters); filters != state.RowFilters {
		g.gaps.state.RowFilters, g.gaps.changed = filters, true
	}
	g.gaps.show()
	g.PartialRows = newPartialRows(g.parts, g.audit.ValueLost)
	return g, nil
}

// assemble creates the parts that work with the Merger.
func (g *Coordinator) assemble(cp checkpoint.Checkpoint) {
	o, selection := g.o, g.o.Planner.Selection
	g.schedule = snapshot.NewSchedule(g.merger, nil, selection.Wanted)
	g.requests = snapshot.NewRequests(g.schedule, o.Logger)
	aside := func(oid uint32) bool { return g.roster.aside[oid] }
	g.members = tablestate.New(cp, tablestate.Options{
		Schedule: g.schedule, Warnings: o.State.Warnings, OnKeyChange: o.OnKeyChange, Logger: o.Logger,
		Aside: aside, Changing: func(oid uint32) bool { return g.partitions.Changing(oid) },
	})
	g.detector = membership.NewTracker(g.members, o.Rules, g.schedule, o.Logger)
	g.detector.IsOutbox, g.detector.OnKeyChange = selection.IsOutbox, o.OnKeyChange
	g.partitions = partitions.NewTracker(cp, g.schedule, g.members.MarkStale, o.Logger)
	g.partitions.SkipsAttached = o.Planner.SkipsAttached
	o.Sweep.Limits.Deletes, o.Sweep.Adopted, o.Sweep.Mixed = selection.DeleteLimit, g.followed.adopted, g.followed.mixed
	keeps := func(t snapshot.Table) bool { return g.partitions.Keeps(t) || g.followed.keeps(t) }
	g.repairs = repair.New(repair.Options{
		NeedsCheckpoint: g.NeedsCheckpoint, Sweep: o.Sweep, Skip: o.Skip,
		Schedule: g.schedule, Members: g.members, Detector: g.detector, Selection: selection,
		Keys: keyReader{g.merger}, Background: o.Background, OnUndecided: g.partitions.Undecided,
		Compare: o.Compare, Topic: o.Topic, Describe: o.Planner.describe, Logger: o.Logger,
		Aside:     aside,
		Received:  func() checkpoint.LSN { return g.received },
		Changing:  g.partitions.Changing,
		OnUnsent:  g.partitions.ReportUnsent,
		OnRemoved: g.partitions.Differs, KeepsPartitions: keeps, TracksPartitions: g.partitions.Tracks,
		OnRead:   func(oid uint32) { delete(g.held, oid) },
		Count:    func(cause string) { o.State.rereads.WithLabelValues(cause).Inc() },
		OnKept:   func(t snapshot.Table, since time.Time) { g.audit.KeepRows(t, since) },
		OnChange: func() { g.report.Changed() },
	}, cp.Position)
	g.partitions.CompareOutbox = g.repairs.CompareOutbox
	host := auditHost{g.schedule, g.isBlocked, g.members, g.repairs}
	g.audit = audit.New(o.Audit, g.repairs.SenderOptions(), host, cp.Position)
	g.partitions.Rows = removedRows{g.parts, g.audit}
	g.followed.resume(g.parts, cp)
	g.bindings.follow(g.parts)
	g.bindings.binders = append(g.bindings.binders, g.followed.bind, g.gaps.bind)
	if o.Keys != nil {
		o.Keys.Member, o.Keys.Store = g.members.Member, g.members.StoreLayouts
		g.detector.ChosenKey = o.Keys.Chosen
	}
	g.report = snapshot.NewReporter(g.merger, o.State.snapshotTables, func(s *snapshot.Status) {
		longest := g.Rows.bottleneck.longest()
		if s.Done+s.Paused < s.Total {
			s.WaitingFor = longest.String()
		}
		g.repairs.Show(s)
		o.State.snapshot.Store(s)
	}, o.Logger)
	g.roster, g.former = roster{parts: g.parts, outboxes: newKnownOutboxes(g.parts)}, formerOutboxes{parts: g.parts}
	g.roster.beginnings = beginnings{parts: g.parts}
	g.old = oldRecords{parts: g.parts, checked: map[uint32]*replication.Relation{}}
	g.unclaimed = unclaimedOutboxes{o.Planner, map[uint32]bool{}}
	g.Rows = &Emitter{
		parts: g.parts, roster: &g.roster, audit: g.audit, received: &g.received,
		pace: pace{maxRate: selection.MaxRate, prioritized: selection.Prioritized},
	}
	g.controls = controls{g.parts, g.audit, g.report, &g.gaps}
	g.signals = signalTable{
		name: o.SignalTable, planner: o.Planner, resumed: cp.Position, count: o.State.signals, log: o.Logger,
	}
	g.entering = enteringRows{parts: g.parts, resumed: cp.Position}
	g.countedCut = countedCut{g.parts, cp.Position, map[uint32]bool{}}
	g.roster.replaceAside(o.State.SetAside.OIDs())
}

// Start attaches the readers. committed is the LSN of the checkpoint that the session resumes from.
func (g *Coordinator) Start(readers Readers, committed checkpoint.LSN) {
	g.Rows.attach(readers)
	if !g.merger.Active() {
		g.confirmable = committed
	}
}

// Begin records the start of a source transaction.
func (g *Coordinator) Begin(xid checkpoint.XID) {
	g.xid = xid
	g.merger.Begin(xid, g.received)
}

// Reached records that the stream has sent everything that ends at or before lsn. lsn must not decrease.
func (g *Coordinator) Reached(lsn checkpoint.LSN) {
	g.received = lsn
	g.merger.Reached(lsn)
}

// Sent records that a change or a snapshot row has become a record of its table.
func (g *Coordinator) Sent(c *replication.Change) {
	if c.Read != nil && c.Op == replication.OpDelete {
		return // the delete of a repair has the key of an old record
	}
	g.detector.Sent(c, g.received)
	g.repairs.Sent(c)
	g.followed.sent(c.Relation)
}

// NotSent records that a change produced no record in its table's topic.
func (g *Coordinator) NotSent(c *replication.Change) {
	g.merger.NotSent(c)
	g.detector.NotSent(c)
}

// Outboxes returns the stored state of the outbox tables.
func (g *Coordinator) Outboxes() *tablestate.Outboxes { return g.members.Outboxes }

// Active reports whether any table is being read or waits to be read.
func (g *Coordinator) Active() bool { return g.merger.Active() }

// Unfinished reports whether the given table is being read or waits to be read.
func (g *Coordinator) Unfinished(oid uint32) bool { return g.schedule.Unfinished(oid) }

// Dispatch handles the chunks that have arrived and sends new orders to the readers.
func (g *Coordinator) Dispatch(ctx context.Context, now time.Time) error {
	for more := true; more; {
		select {
		case c := <-g.Chunks():
			if err := g.HandleChunk(ctx, c, now); err != nil {
				return err
			}
		default:
			more = false
		}
	}
	g.repairs.Dispatch()
	active := g.Rows.order(now)
	if !active {
		g.report.Idle(now)
	} else if !now.Before(g.entering.quietUntil) {
		g.report.Reading(now)
	}
	return nil
}

// Chunks returns the readers' results. Pass each one to HandleChunk.
func (g *Coordinator) Chunks() <-chan *snapshot.Chunk { return g.Rows.readers.Chunks() }

// HandleChunk passes a chunk to the Merger.
func (g *Coordinator) HandleChunk(ctx context.Context, c *snapshot.Chunk, now time.Time) error {
	if err := g.checkBacklogColumns(ctx, c); err != nil {
		return err
	}
	t := c.Order.Table
	err := g.Rows.arrived(c, now)
	if err != nil && g.controls.failRepair(t, err) {
		err = nil
	}
	if err != nil && g.controls.failRequest(t, err) {
		err = nil
	}
	g.Rows.recycle()
	if err != nil && !t.Outbox {
		err = g.SetAside(ctx, &replication.Relation{OID: t.OID, Schema: t.Schema, Name: t.Name}, err)
	}
	return err
}

// NextWake returns the delay after which Dispatch or Emit has work even if nothing arrives, or 0 for never.
func (g *Coordinator) NextWake(now time.Time) time.Duration {
	wake, rest := g.merger.Wake(), g.Rows.restUntil
	restEndsFirst := wake.IsZero() || rest.Before(wake)
	if rest.After(now) && restEndsFirst {
		wake = rest
	}
	if wake.IsZero() {
		return 0
	}
	return max(wake.Sub(now), time.Millisecond)
}

// NeedsCheckpoint reports whether any state has changed since the last checkpoint.
func (g *Coordinator) NeedsCheckpoint() bool {
	return g.merger.Dirty() || g.requests.Dirty() || g.partitions.Dirty() || g.members.Dirty() || g.bindings.dirty() ||
		g.signals.Due(g.received)
}

// Checkpoint adds the state of the tables to the checkpoint of a batch that is about to be delivered.
func (g *Coordinator) Checkpoint(cp *checkpoint.Checkpoint) {
	if g.slotSnapshot != "" && g.merger.Covered() {
		g.slotSnapshot = ""
	}
	g.repairs.Follow()
	cp.Tables = g.merger.Progress()
	cp.SlotSnapshot = g.slotSnapshot
	g.requests.Checkpoint(cp)
	g.signals.Checkpoint(cp)
	g.detector.FinishOutboxReads()
	g.members.Checkpoint(cp)
	g.partitions.Checkpoint(cp) // it needs the members' LastPoll
	g.proofs.Store(g.detector.View())
	g.gaps.addNames(cp.Members)
	g.gaps.advance(cp.Position.LSN)
	g.bindings.checkpoint(cp)
	cp.NewKeyPartitions, g.gaps.keyPartitions = g.gaps.keyPartitions, nil
	g.Rows.endBatch()
	g.sending = cp.Position
	// The limit belongs to this progress. A finished table needs no changes to be sent again, but a restart needs them
	// until the checkpoint shows the table as finished.
	g.confirmableNext = cp.Position.LSN
	if hold, ok := g.merger.Hold(); ok {
		g.confirmableNext = min(g.confirmableNext, hold)
	}
}

// Delivered records that the last checkpoint is committed.
func (g *Coordinator) Delivered() {
	g.confirmable = max(g.confirmable, g.confirmableNext)
	g.repairs.Delivered()
	g.partitions.Delivered(g.sending)
	g.audit.Delivered()
	g.gaps.delivered()
}

// Confirmable returns the highest LSN that the snapshot allows to be confirmed.
func (g *Coordinator) Confirmable() checkpoint.LSN { return g.confirmable }

// Finished reports whether every table is read and swept, and a checkpoint records that.
func (g *Coordinator) Finished() bool {
	return !g.merger.Active() && g.repairs.Idle() && !g.NeedsCheckpoint() &&
		g.requests.Empty() && g.signals.Empty() && g.partitions.Finished() && g.detector.Finished() && g.followed.finished()
}
