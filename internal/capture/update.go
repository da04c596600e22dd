package capture

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/partitions"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// ErrNewOutbox ends a session, so that the next one reads what was written to an outbox table before it was published.
var ErrNewOutbox = errors.New("an outbox table is new")

// Update carries the findings of other goroutines to the Coordinator. Every field is optional.
type Update struct {
	Visible  snapshot.MVCC   // the primary's current MVCC snapshot
	Released []snapshot.Wait // waits for running transactions that are over
	Requests plan.RequestBatch
	Renewal  Renewal
	Swept    func() // finishes a sweep.Job

	compared     *comparison
	awaitRenewal []snapshot.Wait // waits that lack only a new walsender

	polled     bool // the remaining fields are the result of a catalog poll
	tables     []snapshot.Table
	aside      map[uint32]bool
	partitions []partitions.Change
	members    *membership.Report
}

// Apply applies an update and retries deferred work. The only error that it returns is ErrNewOutbox.
func (g *Coordinator) Apply(u Update, now time.Time) error {
	g.audit.Watch()
	g.repairs.Step(now)
	if u.Swept != nil {
		u.Swept()
	}
	if !u.Visible.IsZero() {
		g.merger.Saw(u.Visible)
	}
	if u.polled {
		maps.Copy(u.aside, g.o.State.SetAside.OIDs()) // a table may have been set aside since the poll
		isAside := func(t snapshot.Table) bool { return u.aside[t.OID] }
		g.replaceAside(u.aside)
		g.schedule.Published = slices.DeleteFunc(slices.Clone(u.tables), isAside)
		g.members.Update(u.members)
	}
	needs, newOutbox := g.members.Reread(g.received, now, g.o.Planner.marksShowDelivery)
	for _, need := range needs {
		g.repairs.Order(need)
	}
	g.settleDoubts(u.compared)
	if u.polled {
		g.o.State.rereadsWaiting.Set(float64(g.repairs.Review()))
		g.requests.CatalogPolled()
		newOutbox = g.addNewTables() || newOutbox
		g.removeUnpublished()
		g.countTables()
		g.members.ShowMarks(g.aside)
	}
	if u.polled || len(needs) > 0 {
		g.recordTopics()
	}
	for _, w := range slices.Concat(u.Released, g.releaseBeforeRenewal(u.awaitRenewal)) {
		g.merger.Release(w)
		g.merger.Note(w.OID)
		g.members.ReadBegins(w.OID, g.received)
		g.entering.quietUntil = time.Time{}
	}
	g.scheduleReads(u.Requests, u.partitions, now)
	g.audit.Step(now, u.polled)
	if g.merger.Active() {
		g.waits.set(g.repairs.Admit(g.merger.Waiting())) // with that of the audit
	}
	if newOutbox {
		return ErrNewOutbox
	}
	if u.Renewal.At > 0 {
		g.renewal = u.Renewal
	}
	return nil
}

// scheduleReads starts reads for requests and attached partitions, and shares all waits with the CatalogWatcher.
func (g *Coordinator) scheduleReads(requests plan.RequestBatch, changes []partitions.Change, now time.Time) {
	g.signals.Loaded(requests.Requests)
	g.requests.Dispatch(requests, func(r checkpoint.Request) bool { return g.control(r, now) })
	for _, c := range changes {
		for oid := range c.Tree {
			g.o.OnPartition(oid, c.Root)
		}
	}
	g.partitions.Update(changes, g.received, now)
	g.waits.set(g.repairs.Admit(g.merger.Waiting()))
}

// addNewTables schedules the tables that are newly published. It reports whether one of them is an outbox.
func (g *Coordinator) addNewTables() (newOutbox bool) {
	for _, t := range g.schedule.Published {
		if _, known := g.merger.Known(t.OID); known || g.members.AwaitsReread(t.OID) {
			continue
		}
		if !g.selection.Wanted(t) {
			g.skipSnapshot(t)
			continue
		}
		if t.Outbox {
			newOutbox = true
			g.o.Logger.Info().Str("table", t.String()).Msg(logmsg.OutboxTableNew)
			continue
		}
		g.schedule.Set(t, checkpoint.TableProgress{State: checkpoint.TableWaiting})
		g.o.Logger.Info().Str("table", t.String()).Msg("table is new; reading it after the running transactions end")
	}
	return newOutbox
}

// removeUnpublished removes the tables that are missing from two consecutive polls. One poll is not enough, because
// the stream may have introduced a table after the poll began.
func (g *Coordinator) removeUnpublished() {
	missing := map[uint32]bool{}
	g.merger.Each(func(t snapshot.Table, _ checkpoint.TableProgress) { missing[t.OID] = true })
	for _, t := range g.schedule.Published {
		delete(missing, t.OID)
	}
	for oid := range missing {
		if g.unpublished[oid] {
			g.o.Logger.Info().Str("table", g.merger.Label(oid)).Msg("table is no longer published")
			g.merger.Remove(oid)
			g.partitions.Remove(oid)
			delete(missing, oid)
		}
	}
	g.unpublished = missing
}

func (g *Coordinator) countTables() {
	waiting, reading := 0, 0
	g.merger.Each(func(_ snapshot.Table, p checkpoint.TableProgress) {
		switch {
		case p.Paused, p.State == checkpoint.TableWaiting, p.State == checkpoint.TablePending:
			waiting++
		case p.State == checkpoint.TableReading:
			reading++
		}
	})
	g.o.State.setTableCount("waiting", waiting)
	g.o.State.setTableCount("reading", reading)
	g.o.State.setTableCount("captured", max(0, len(g.schedule.Published)-waiting-reading))
}
