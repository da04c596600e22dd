package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// roster decides which tables the Merger has: at the start, when one is published or leaves, and when one is set aside.
type roster struct {
	parts
	outboxes    knownOutboxes
	beginnings  beginnings
	discoverErr error           // of discover, which the Merger calls
	aside       map[uint32]bool // tables whose changes are dropped
	unpublished map[uint32]bool // tables that the last catalog poll did not find

	keylessSince map[uint32]time.Time // see awaitKey
}

// addNewTables schedules the tables that are newly published. It reports whether one of them is an outbox.
func (r *roster) addNewTables() (newOutbox bool) {
	for _, t := range r.schedule.Published {
		newOutbox = newOutbox || r.members.Outboxes.WasAside(t) // only the start of a session can call endAside
		if _, known := r.merger.Known(t.OID); known || r.members.AwaitsReread(t.OID) || !r.detector.Judged(t.String()) {
			continue
		}
		r.markWithheld(t)
		if !r.o.Planner.Selection.Wanted(t) {
			r.skipSnapshot(t)
			continue
		}
		if t.Outbox {
			newOutbox = true
			r.o.Logger.Info().Str("table", t.String()).Msg(logmsg.OutboxTableNew)
			continue
		}
		if r.repairs.ReplacesFirstRead(t) {
			continue
		}
		r.schedule.Set(t, checkpoint.TableProgress{State: checkpoint.TableWaiting})
		r.repairs.FirstRead(t)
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

// firstRows returns the condition that limits a table's first snapshot. There is none if a sweep follows, which would
// delete the keys of the other rows.
func (r *roster) firstRows(t snapshot.Table) string {
	if r.repairs.Reads(t.String(), t.OID) {
		return ""
	}
	return r.o.Planner.Selection.FirstRows(t)
}

// discover is called for a table in the stream that the Merger does not know. It reports whether to read the table.
func (r *roster) discover(ctx context.Context, rel *replication.Relation, xid checkpoint.XID) (snapshot.Table, bool) {
	if r.members.AwaitsReread(rel.OID) {
		return snapshot.Table{}, false
	}
	if r.o.Lineage != nil && !r.o.Planner.Selection.IsOutbox(rel) {
		if err := r.o.Lineage.Inspect(rel, xid); err != nil {
			if !checkpoint.IsRefusal(err) { // the router meets a refusal too, and has the table set aside
				r.discoverErr = err
			}
			return snapshot.Table{}, false
		}
	}
	if r.o.Planner.Selection.Selects(rel.OID, rel.Schema, rel.Name) && !r.o.Planner.Selection.IsOutbox(rel) {
		r.members.Introduce(rel.Schema+"."+rel.Name, rel.OID)
	}
	t, found, err := r.o.Planner.describeNew(ctx, rel)
	if errors.Is(err, ErrNewOutbox) {
		r.discoverErr = err
	} else if err != nil {
		r.discoverErr = fmt.Errorf("describe new table %s: %w", t, err)
	}
	_, scheduled := r.schedule.Progress(t.OID)
	if found && !scheduled && r.repairs.ReplacesFirstRead(t) {
		return t, false
	}
	if found {
		r.repairs.FirstRead(t)
	}
	return t, found
}
