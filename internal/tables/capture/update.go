package capture

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// ErrNewOutbox ends a session, so that the next one reads what was written to an outbox table before it was published.
var ErrNewOutbox = errors.New("an outbox table is new")

// Update carries the findings of other goroutines to the Coordinator. Every field is optional.
type Update struct {
	Visible  snapshot.MVCC   // the primary's current MVCC snapshot
	Released []snapshot.Wait // waits for running transactions that are over
	Requests snapshot.RequestBatch
	Renewal  Renewal
	Swept    func()   // finishes a sweep.Job
	Updated  []uint32 // outboxes; see gapstate.State.Updated

	awaitRenewal []snapshot.Wait // waits that lack only a new walsender
	noRenewal    bool            // none is requested, so an earlier Renewal no longer holds

	polled     bool // the remaining fields are the result of a catalog poll
	tables     []snapshot.Table
	aside      map[uint32]bool
	locked     []replication.PublishedTable // the poll before could not publish them
	partitions []partitions.Change
	uncompared bool // see partitions.Tracker.Polled
	members    *membership.Report
	layouts    map[uint32]content.Layout // nil if the poll is a repeated one
}

// MarkEarly records that the catalog poll of u has come before its time; see CatalogWatcher.Awaited.
func (u *Update) MarkEarly() { u.members.Early = true }

// Apply applies an update and retries deferred work. The only error that it returns is ErrNewOutbox.
func (g *Coordinator) Apply(u Update, now time.Time) error {
	g.audit.Watch()
	g.repairs.Watch()
	g.repairs.Step(now)
	u.Released = g.repairs.Release(u.Released)
	g.gaps.addUpdated(u.Updated)
	if u.Swept != nil {
		u.Swept()
	}
	if !u.Visible.IsZero() {
		g.merger.Saw(u.Visible)
	}
	if u.polled {
		// This comes first, because the proof of a new outbox would hide its past from the next session.
		if err := g.roster.outboxes.checkPoll(u.tables); err != nil {
			return err
		}
		// A table may have failed since the poll. What a later survey has found comes with that survey's poll, or the
		// table could return before any poll has missed it.
		maps.Copy(u.aside, g.o.State.SetAside.Failed())
		isAside := func(t snapshot.Table) bool { return u.aside[t.OID] }
		g.roster.replaceAside(u.aside)
		g.schedule.Published = slices.DeleteFunc(slices.Clone(u.tables), isAside)
		g.detector.Update(u.members)
		g.roster.awaitOutboxes()
		g.roster.reportBehind()
		g.partitions.Polled(u.partitions, u.uncompared)
	}
	stored, newOutbox := g.detector.StorePassed(g.received, g.o.Planner.marksShowDelivery)
	if u.polled || stored {
		g.old.update(u.layouts)
		g.roster.recordTopics()
	}
	if u.polled {
		g.followed.polled(g.received)
	}
	if u.polled && u.members.Early {
		g.repairs.ExtendPauses()
	}
	g.repairs.Reconcile(u.polled)
	if u.polled {
		g.o.State.rereadsWaiting.Set(float64(g.repairs.Unapproved()))
		g.requests.CatalogPolled(u.locked)
		newOutbox = g.roster.addNewTables() || newOutbox
		g.roster.removeUnpublished()
		g.roster.countTables()
		g.detector.ForgetGone(g.received, g.o.Planner.existing)
		g.members.ShowMarks(g.roster.aside)
	}
	g.proofs.Store(g.detector.View())
	for _, w := range slices.Concat(u.Released, g.roster.releaseBeforeRenewal(u.awaitRenewal, g.received)) {
		if g.repairs.Holds(w.OID) { // its repair has begun again since the wait was shared, as after a TRUNCATE
			continue
		}
		g.merger.Release(w)
		g.merger.Note(w.OID)
		g.members.ReadBegins(w.OID, g.received)
		g.entering.quietUntil = time.Time{}
	}
	g.scheduleReads(u.Requests, u.partitions, now)
	g.audit.Step(now, u.polled)
	if g.merger.Active() {
		g.shareWaits() // with that of the audit
	}
	if g.repairs.AwaitsPoll() {
		select {
		case g.awaited <- struct{}{}:
		default:
		}
	}
	if newOutbox {
		return ErrNewOutbox
	}
	if u.Renewal.At > 0 || u.noRenewal {
		g.renewal = u.Renewal
	}
	return nil
}

// scheduleReads starts reads for requests and attached partitions, and shares all waits with the CatalogWatcher.
func (g *Coordinator) scheduleReads(requests snapshot.RequestBatch, changes []partitions.Change, now time.Time) {
	g.signals.Loaded(requests.Requests)
	g.requests.Dispatch(requests, func(r checkpoint.Request) bool { return g.controls.apply(r, now) })
	g.Rows.recycle()
	for _, c := range changes {
		for oid := range c.Tree {
			g.o.OnPartition(oid, c.Root)
		}
		g.roster.noteOutboxPartitions(c.Root, c.Tree)
	}
	g.partitions.Update(changes, g.received, now)
	g.shareWaits()
}

// sharedWaits are the reads that wait for transactions to end.
type sharedWaits struct {
	all []snapshot.Wait
	// keysOnly has the tables of which only some keys are read, for the audit. Such a table was not added, so it needs no
	// new walsender. A new session would forget the read, and its successor would ask for another.
	keysOnly map[uint32]bool
}

// shareWaits passes the current waits to the CatalogWatcher.
func (g *Coordinator) shareWaits() {
	waits := &sharedWaits{all: g.repairs.Admit(g.merger.Waiting()), keysOnly: map[uint32]bool{}}
	for _, w := range waits.all {
		waits.keysOnly[w.OID] = g.merger.ReadsKeys(w.OID)
	}
	for _, w := range g.repairs.Waiting() {
		waits.all, waits.keysOnly[w.OID] = append(waits.all, w), false
	}
	g.waits.Store(waits)
}
