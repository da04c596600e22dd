package repair

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// follow tells the Sweeper which reads have ended. Call it before a checkpoint, and before a table gets a read that is
// not part of a repair.
func (w *wholeReads) follow() {
	w.sweeper.Each(func(t sweep.Table, r checkpoint.Repair) {
		var request string
		p, _ := w.schedule.Progress(t.OID)
		if p.Request != nil {
			request = p.Request.ID
		}
		switch {
		case w.tables.aside(t.OID):
			w.abandon(t.String(), t.OID)
		case !r.Reading:
		case p.Cancelled: // it has a mark of its own
			w.members.RepairCancelled(t.String())
			w.end(t.String(), t.OID)
		case p.State == checkpoint.TableDone && w.sweeper.Holds(t.String()): // without offsets, no sweep can follow
			w.abandon(t.String(), t.OID)
		case p.State == checkpoint.TableDone:
			w.sweepFrom[t.OID] = w.polls + 2 // the next poll may have begun before the read ended
			w.sweeper.ReadDone(t.String())
		case p.State == "" || request != r.Request:
			w.abandon(t.String(), t.OID)
		}
	})
}

func (w *wholeReads) end(table string, oid uint32) {
	w.sweeper.Forget(table)
	delete(w.sweepFrom, oid)
	w.tables.forgetRelation(table)
	w.discard(table)
	w.members.SetRepair(table, oid, nil)
	w.onChange()
}

// abandon ends a repair before its work is done, and marks the table.
func (w *wholeReads) abandon(table string, oid uint32) {
	w.members.RepairAbandoned(table, oid)
	w.end(table, oid)
}

// lostName abandons a repair whose table is not found under its name. It is repeated if the table has the name back.
func (w *wholeReads) lostName(table string, oid uint32) {
	w.abandon(table, oid)
	w.members.SweepMissedTable(table, oid, w.received())
}

// truncatesOwnRows reports whether an obstacle leaves a truncate that removes no rows of others. A topic that may not
// be read does not show who writes to it. So it must be known from an earlier snapshot, and the truncate must name its
// source.
func (w *wholeReads) truncatesOwnRows(r checkpoint.Repair, why sweep.Obstacle) bool {
	if why == sweep.Keyless {
		return true
	}
	return why == sweep.Forbidden && r.Request != "" && !w.tables.records.Unwrapped
}

// replaceInstead orders a read that begins with a truncate, if that can do what the sweep cannot.
func (w *wholeReads) replaceInstead(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) bool {
	if r.Reason == tablestate.CausePartition {
		return false // a retention job would empty the consumers' copies every day
	}
	if r.Reason == tablestate.CauseCompacted {
		return false // the consumers' copies are right
	}
	def, published := w.schedule.Table(t.OID)
	if !published || !w.truncatesOwnRows(r, why) {
		return false
	}
	if !r.Truncate.IsZero() { // the sweep stands in for a truncate that may not be sent
		return false
	}
	if tablestate.Decide(tablestate.OriginUnswept, w.tables.facts(def, t, tablestate.OriginUnswept)) != tablestate.PlanTruncateThenRead {
		return false
	}
	w.log.Warn().Stringer("table", t).Str("why", string(why)).Msg(logmsg.SweepImpossible)
	w.readAgain(def, t, r, tablestate.OriginReplace)
	return true
}

// readAgain orders another read for a repair. A read answers only for the name that its table has, because the marks
// under a former one may be about another table.
func (w *wholeReads) readAgain(def snapshot.Table, t sweep.Table, r checkpoint.Repair, o tablestate.Origin) {
	if def.String() != t.String() {
		w.lostName(t.String(), t.OID)
		if w.tables.usesTopic(def.String(), t.Topic) {
			w.members.MarkDue(def, tablestate.Need{Cause: stale.Cause(r.Reason), Why: stale.WhyRenamedInRepair})
		}
		return
	}
	next := checkpoint.Repair{Reason: r.Reason, Approved: r.Approved}
	// TRUNCATE a; ALTER TABLE a ADD PRIMARY KEY (id): the read has another key than the repair began with.
	t.Key = w.tables.recordKey(def.String(), def.Key)
	if decided := tablestate.Decide(o, w.tables.facts(def, t, o)); decided.Reads() {
		w.read(def, t, next, decided, o == tablestate.OriginReplace)
	} else {
		w.refuseRead(def, t, noTruncate)
	}
}

// StoreRepair implements sweep.Host.
func (w *wholeReads) StoreRepair(t sweep.Table, r *checkpoint.Repair) {
	w.members.SetRepair(t.String(), t.OID, r)
}

// Reading implements sweep.Host.
func (w *wholeReads) Reading(t sweep.Table) bool {
	return w.schedule.Unfinished(t.OID) || w.members.Superseded(t.String()) || w.siblingResends(t) ||
		w.tables.isPaused(t.String()) || w.awaitsPartitions(t)
}

// siblingResends reports whether another child of t's family is being read into their topic. It may have had t's name,
// and until that read ends, its rows would look like rows that t has lost.
func (w *wholeReads) siblingResends(t sweep.Table) (found bool) {
	if w.tables.records.Sharing.Of(t.Schema, t.Name).Root.OID == 0 {
		return false
	}
	w.sweeper.Each(func(other sweep.Table, r checkpoint.Repair) {
		if refills := r.Reading && r.Reason == tablestate.CauseTopic; refills && other.Topic == t.Topic {
			found = true
		}
	})
	return found
}

// Keeps implements sweep.Host.
func (w *wholeReads) Keeps(t sweep.Table) bool { return w.tables.Keeps(t) }

// Obstructed implements sweep.Host.
func (w *wholeReads) Obstructed(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) {
	def, published := w.schedule.Table(t.OID)
	switch p, _ := w.schedule.Progress(t.OID); {
	case p.Request != nil && p.Request.Replace: // truncateRouted sets a mark if it must
	case p.Request != nil && t.Key == nil: // its read begins with a truncate
		if published && !w.truncatesOwnRows(r, why) {
			w.refuseRead(def, t, unprovenTruncate+string(why))
		}
	case !w.replaceInstead(t, r, why):
		w.report.markUnswept(t, string(why))
	}
}

// Swept implements sweep.Host. The table's marks end only here, and whatever is not known becomes a new one.
func (w *wholeReads) Swept(t sweep.Table, r checkpoint.Repair, o sweep.Outcome) {
	w.end(t.String(), t.OID)
	reread := r.Request != "" && r.Offsets != nil
	if o.Deleted > 0 || reread {
		w.log.Info().Stringer("table", t).Str("reason", r.Reason).Int64("deletes", o.Deleted).Msg(logmsg.TableSwept)
	}
	if w.replaceInstead(t, r, o.Obstacle) {
		return
	}
	if sweeps(r) && o.DeletedAll() {
		w.members.FormerKeysGone(t.String(), t.FormerKeyTypes)
	}
	if def, published := w.schedule.Table(t.OID); r.Again && published {
		w.log.Info().Stringer("table", t).
			Msg("deleted keys were other spellings of existing ones; reading the table once more")
		// The former keys are gone, so further deletes must cause no read. Under source.keyless: inserts, each sweep
		// finds rows that the application has deleted since the last one.
		if o.DeletedAll() && tablestate.ChangesKeys(r.Reason) {
			r.Reason = tablestate.CauseGap
		}
		w.readAgain(def, t, r, tablestate.OriginAdmitted)
		return
	}
	o.Doubted = o.Doubted && !w.tables.onlyFills(t, r)
	held := o
	if w.tables.onlyFills(t, r) && !o.LosesTruncate { // no delete is missing, so these keys are all kept on purpose
		held.Kept = 0
	}
	w.noteFilled(t, r)
	w.members.RepairDone(t.String())
	w.report.holdDeletes(t, r.Reason, held)
	if o.Gap() == fold.Expired {
		w.report.markExpired(t)
	}
	if o.Obstacle != sweep.NoObstacle {
		w.report.markUnswept(t, string(o.Obstacle))
	}
	if sweeps(r) && o.DeletedAll() {
		w.report.endDismissal(t)
	}
}

// awaitsPartitions reports whether a sweep must wait for the poll that finds a partition dropped during its read.
func (w *wholeReads) awaitsPartitions(t sweep.Table) bool {
	if !w.tables.keepsPartitions(t) || !w.tables.tracksPartitions(t.OID) {
		return false
	}
	return w.polls < w.sweepFrom[t.OID] || w.tables.changing(t.OID)
}

// endOrphanedPauses lets the sweeps end that no operator could resume:
//
//	/* the sweep is paused */ DROP TABLE a
func (w *wholeReads) endOrphanedPauses() {
	w.sweeper.Each(func(t sweep.Table, _ checkpoint.Repair) {
		if !w.tables.isPaused(t.String()) {
			return
		}
		now, published := w.schedule.Table(t.OID)
		if !published || now.String() != t.String() || w.members.Member(t.String()).OID != t.OID {
			w.members.Unpause(t.String())
		}
	})
}

// sweeps reports whether a repair knows which records are old, and so ends with a sweep.
func sweeps(r checkpoint.Repair) bool { return r.Offsets != nil || !r.Truncate.IsZero() }

// applyPauses stops or continues the fold of a sweep, as the marks say.
func (w *wholeReads) applyPauses() { w.sweeper.Pause(w.tables.isPaused) }
