package capture

import (
	"context"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// RequestLoader reads the snapshot requests in the checkpoint topic, starting at an offset.
type RequestLoader func(ctx context.Context, from int64) (snapshot.RequestBatch, error)

// Resume compares the checkpoint with the catalog and schedules all reads that are due. It returns the CatalogWatcher
// that continues from this state, and is best given the same conn.
func (g *Coordinator) Resume(
	ctx context.Context, conn *replication.Conn, cp checkpoint.Checkpoint, load RequestLoader,
) (*CatalogWatcher, error) {
	p, now := g.o.Planner, time.Now()
	g.repairs.Step(now)
	db := p.catalog(conn)
	tables, err := db.Published(ctx, p.Subscribed)
	if err != nil {
		return nil, err
	}
	all := tables
	if !slices.Equal(p.Subscribed, p.Publications) {
		if all, err = db.Published(ctx, p.Publications); err != nil {
			return nil, err
		}
	}
	g.schedule.Published = tables
	for _, t := range tables {
		if t.Outbox {
			g.roster.outboxes.add(t.OID)
			g.roster.noteOutboxPartitions(t.OID, cp.Trees[t.OID])
		}
	}
	g.o.State.captured.Store(new(slices.Clone(tables))) // a short run ends before the first catalog poll
	members, err := g.detector.View().Poll(ctx, db.MemberCatalog(), tables)
	if err != nil {
		return nil, err
	}
	g.detector.Update(members)
	g.roster.awaitOutboxes()
	g.roster.reportBehind()
	if slices.Contains(g.o.Skip, replication.OpTruncate) {
		g.members.AcceptStale()
	}
	g.members.ShowMarks(g.roster.aside)
	var rekeyed []snapshot.Table
	if g.o.Keys != nil {
		if rekeyed, err = g.roster.storeKeyLayouts(ctx, cp); err != nil {
			return nil, err
		}
	}
	if err := g.roster.resumeTables(ctx, tables, cp.Tables); err != nil {
		return nil, err
	}
	g.detector.EndRecovery()
	layouts, err := db.Layouts(ctx, snapshot.OIDs(tables))
	if err != nil {
		return nil, err
	}
	g.old.listStarts(ctx)
	g.old.update(layouts)
	g.roster.recordTopics()
	g.roster.forgetUnpublished(cp, all)
	g.repairs.Resume(ctx, cp)
	for _, t := range rekeyed {
		g.members.KeysChanged(t)
	}

	// Load partitions and requests now, so that --until-caught-up waits for them.
	partitionWatcher := g.partitions.NewWatcher()
	changes, err := partitionWatcher.Poll(ctx, db.PartitionCatalog(), tables)
	if err != nil {
		return nil, err
	}
	g.partitions.Polled(changes, len(tables) > 0 && !partitionWatcher.Settled())
	requests, err := load(ctx, cp.Requests)
	if err != nil {
		return nil, err
	}
	renewal := renewer{
		needed: p.StaleWalsender, forAttached: p.SkipsAttached,
		renewed: &g.o.State.renewed, trees: map[uint32]checkpoint.Tree{},
	}
	if err := renewal.partitionsChanged(ctx, db, changes); err != nil {
		return nil, err
	}
	g.scheduleReads(requests, changes, now)
	for _, t := range tables {
		if t.Outbox && g.partitions.Has(t.OID) && g.schedule.Unfinished(t.OID) {
			g.former.parents = append(g.former.parents, t.OID)
		}
	}
	g.proofs.Store(g.detector.View())
	return &CatalogWatcher{
		selection: p.Selection, subscribed: p.Subscribed, partitions: partitionWatcher, proofs: &g.proofs,
		open: p.catalog, waits: &g.waits, bounds: map[snapshot.Wait]checkpoint.XID{}, log: g.o.Logger,
		renewer: renewal, blocker: &g.o.State.blocker, Awaited: g.awaited,
	}, nil
}

// storeKeyLayouts stores the keys of the published tables. If cp has no layouts, as after an upgrade, it returns the
// tables whose topics may have records under other keys.
func (r *roster) storeKeyLayouts(
	ctx context.Context, cp checkpoint.Checkpoint,
) (rekeyed []snapshot.Table, err error) {
	differs, err := r.o.Keys.StoreCurrent(ctx, r.schedule.Published)
	if err != nil {
		return nil, err
	}
	for _, member := range cp.Members {
		if len(member.Layouts) > 0 {
			return nil, nil
		}
	}
	for _, t := range r.schedule.Published {
		was, now := cp.Members[t.String()].Topic, r.o.Topic(t.Schema, t.Name)
		if differs[t.OID] && cp.Partitions[now.Name] > 0 && mayBeSameTopic(was, now) {
			rekeyed = append(rekeyed, t)
		}
	}
	return rekeyed, nil
}

// mayBeSameTopic reports whether now may have the records that were written to was. Without a stored ID, it may.
func mayBeSameTopic(was, now checkpoint.Topic) bool { return was.ID == "" || !kafka.IsOther(was, now) }

// NextRequest returns the offset up to which requests were loaded.
func (g *Coordinator) NextRequest() int64 { return g.requests.Next() }

func (r *roster) resumeTables(
	ctx context.Context, tables []snapshot.Table, progress map[uint32]checkpoint.TableProgress,
) error {
	defer r.o.Planner.outboxesTogether(tables).End()
	for _, t := range tables {
		if err := r.resumeTable(ctx, t, progress); err != nil {
			return err
		}
	}
	return nil
}

// resumeTable adds a published table to the Merger, unless it has no progress and need not be read.
func (r *roster) resumeTable(
	ctx context.Context, t snapshot.Table, progress map[uint32]checkpoint.TableProgress,
) (err error) {
	planner := r.o.Planner
	p, stored := progress[t.OID]
	if t.Outbox && r.beginOutbox(t) {
		p, stored = planner.progress(t), false
	}
	if t.Outbox {
		if err := planner.warnIgnored(ctx, t); err != nil {
			return err
		}
	}
	wasAside := r.members.Outboxes.WasAside(t)
	if wasAside {
		if err := r.endAside(ctx, t); err != nil {
			return err
		}
	}
	if inBacklog := stored && p.State != checkpoint.TableDone && p.Request == nil; r.detector.HasGap(t) && !inBacklog {
		return r.recoverEvents(ctx, t)
	}
	if !stored {
		r.markWithheld(t)
	}
	if planner.skipsBacklog(t) {
		p = planner.progress(t)
		if !slices.Contains(r.o.State.Gaps().BeganEmpty, t.OID) {
			r.members.Outboxes.ReportRowsUnread(t)
		}
	}
	if tablestate.LostKeys(p) {
		p = r.replaceLostKeys(t, p)
		stored = p.State != checkpoint.TableDone
	}
	switch wanted := planner.Selection.Wanted(t) || outbox.Recovers(p); {
	case snapshot.MustFinish(p) && !wanted:
		r.o.Logger.Warn().Str("table", t.String()).
			Msg("table is now excluded from snapshots; finishing its snapshot, which contains changes not yet sent")
	case stored && p.State != checkpoint.TableDone && p.Request == nil && !wanted && !tablestate.ReadsOnlyKeys(p):
		r.o.Logger.Warn().Str("table", t.String()).Msg("table is now excluded from snapshots; stopping its snapshot")
		p, stored = checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone, Rows: p.Rows}, false
	case stored:
		t = asStored(t, p)
	case p.State == checkpoint.TableDone:
	case !wanted:
		r.skipSnapshot(t)
		return nil
	case r.members.AwaitsReread(t.OID), r.repairs.ReplacesFirstRead(t):
		return nil
	case planner.Creation.WasPublished(t.OID) && planner.Creation.Snapshot != "":
		// The table was published before the slot was created. Whatever the slot does not send is visible to every
		// MVCC snapshot that covers the slot's.
		p.State, p.Streamed = checkpoint.TablePending, !t.Outbox
	default:
		p.State, p.Beside = checkpoint.TableWaiting, t.Outbox // the stream pauses only at its first event
		if t.Outbox {
			p.Unpublished = r.o.State.unpublishedAt(t.OID)
		}
	}
	var backlog Backlog
	if t.Outbox && p.State != checkpoint.TableDone {
		if backlog, err = r.beginnings.plan(ctx, t, p); err != nil {
			return err
		}
		if t = backlog.Table; t.Key == nil { // no backlog: all events come from the stream
			p, stored = checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone}, false
		} else if p.Request == nil {
			r.members.Outboxes.BeginBacklog(t.OID)
		}
		if backlog.DeletedEarly && !wasAside {
			r.members.Outboxes.ReportDeletedEarly(t)
		}
	}
	if p.State != checkpoint.TableDone {
		if err := partitions.Restrict(ctx, planner.catalog(planner.Conn).PartitionCatalog(), &t, &p); err != nil {
			return err
		}
	}
	if backlog.Table.Key != nil && p.Request == nil {
		r.beginnings.add(backlog, p)
	} else {
		r.merger.Add(t, p)
	}
	if p.State != checkpoint.TableDone && p.Request == nil && !p.Streamed {
		r.repairs.FirstRead(t)
	}
	if !stored {
		r.merger.Note(t.OID)
	}
	return nil
}

// skipSnapshot records a table in snapshot.exclude as done, so that it is not read when it leaves that list.
func (r *roster) skipSnapshot(t snapshot.Table) {
	if t.Outbox {
		return
	}
	if !r.o.Planner.Selection.Never || r.hasWaited(t) {
		r.schedule.Set(t, checkpoint.TableProgress{State: checkpoint.TableDone})
	}
}

// hasWaited reports whether a table has waited for a decision in the configuration.
func (r *roster) hasWaited(t snapshot.Table) bool {
	s := r.o.Planner.Selection
	return s.Waited != nil && s.Waited(t.OID)
}

// markWithheld warns if a table has waited for a decision, and its first read does not supply all of its rows.
func (r *roster) markWithheld(t snapshot.Table) {
	if t.Outbox || !r.hasWaited(t) {
		return
	}
	if s := r.o.Planner.Selection; !s.Wanted(t) || s.FirstRows(t) != "" {
		r.members.Missed(t, "it has waited for a decision, and is under snapshot.exclude or snapshot.rows")
	}
}

// recoverEvents schedules the read of the events that an outbox table has missed. If they cannot be identified, the
// table stays out of the Merger until membership.Tracker has reported them.
func (r *roster) recoverEvents(ctx context.Context, t snapshot.Table) error {
	ok, err := r.o.Planner.canRecover(ctx, t)
	if err != nil || !ok {
		return err
	}
	p := checkpoint.TableProgress{State: checkpoint.TableWaiting, Beside: true}
	backlog, err := r.beginnings.plan(ctx, t, p)
	if err != nil {
		return err
	}
	p.Request = r.detector.Recover(t, time.Now())
	r.schedule.Set(backlog.Table, p)
	if backlog.BySequence {
		r.merger.ReadBySequence(t.OID)
	}
	return nil
}

// forgetUnpublished makes the next checkpoint delete the state of tables that are no longer published.
func (r *roster) forgetUnpublished(cp checkpoint.Checkpoint, tables []snapshot.Table) {
	published := make(map[uint32]bool, len(tables))
	for _, t := range tables {
		published[t.OID] = true
	}
	for oid, p := range cp.Tables {
		if published[oid] {
			continue
		}
		r.merger.Add(snapshot.Table{OID: oid, Name: p.Table}, checkpoint.TableProgress{State: checkpoint.TableDone})
		r.merger.Remove(oid)
		if p.State != checkpoint.TableDone {
			r.o.Logger.Warn().Str("table", p.Table).Msg("table is no longer published; stopping its snapshot")
		}
	}
	for root := range cp.Trees {
		if !published[root] {
			r.partitions.Remove(root)
		}
	}
}
