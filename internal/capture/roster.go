package capture

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/partitions"
	"github.com/walrelay/walrelay/internal/capture/repair"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
	"slices"
)

// roster decides which tables the Merger has: at the start, when one is published or leaves, and when one is set aside.
type roster struct {
	o          Options
	merger     *snapshot.Merger
	schedule   *plan.Schedule
	members    *membership.Tracker
	partitions *partitions.Tracker
	repairs    *repair.Set
	held       map[uint32]*router.Batch // see rowState

	aside       map[uint32]bool // tables whose changes are dropped
	unpublished map[uint32]bool // tables that the last catalog poll did not find
}

// addNewTables schedules the tables that are newly published. It reports whether one of them is an outbox.
func (r *roster) addNewTables() (newOutbox bool) {
	for _, t := range r.schedule.Published {
		if _, known := r.merger.Known(t.OID); known || r.members.AwaitsReread(t.OID) {
			continue
		}
		if !r.o.Planner.Selection.Wanted(t) {
			r.skipSnapshot(t)
			continue
		}
		if t.Outbox {
			newOutbox = true
			r.o.Logger.Info().Str("table", t.String()).Msg(logmsg.OutboxTableNew)
			continue
		}
		r.schedule.Set(t, checkpoint.TableProgress{State: checkpoint.TableWaiting})
		r.o.Logger.Info().Str("table", t.String()).Msg("table is new; reading it after the running transactions end")
	}
	return newOutbox
}

// removeUnpublished removes the tables that are missing from two consecutive polls. One poll is not enough, because
// the stream may have introduced a table after the poll began.
func (r *roster) removeUnpublished() {
	missing := map[uint32]bool{}
	r.merger.Each(func(t snapshot.Table, _ checkpoint.TableProgress) { missing[t.OID] = true })
	for _, t := range r.schedule.Published {
		delete(missing, t.OID)
	}
	for oid := range missing {
		if r.unpublished[oid] {
			r.o.Logger.Info().Str("table", r.merger.Label(oid)).Msg("table is no longer published")
			r.merger.Remove(oid)
			r.partitions.Remove(oid)
			delete(missing, oid)
		}
	}
	r.unpublished = missing
}

func (r *roster) countTables() {
	waiting, reading := 0, 0
	r.merger.Each(func(_ snapshot.Table, p checkpoint.TableProgress) {
		switch {
		case p.Paused, p.State == checkpoint.TableWaiting, p.State == checkpoint.TablePending:
			waiting++
		case p.State == checkpoint.TableReading:
			reading++
		}
	})
	r.o.State.captured.Store(new(slices.Clone(r.schedule.Published)))
	r.o.State.setTableCount("waiting", waiting)
	r.o.State.setTableCount("reading", reading)
	r.o.State.setTableCount("captured", max(0, len(r.schedule.Published)-waiting-reading))
}
