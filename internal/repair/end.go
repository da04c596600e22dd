package repair

import (
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/auditstate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Follow tells the Sweeper which reads have ended. Call it before a checkpoint, and before a table gets a read that is
// not part of a repair.
func (s *Set) Follow() {
	s.sweeper.Each(func(t sweep.Table, r checkpoint.Repair) {
		var request string
		p, _ := s.schedule.Progress(t.OID)
		if p.Request != nil {
			request = p.Request.ID
		}
		switch {
		case s.o.Aside(t.OID):
			s.Abandon(t.String(), t.OID)
		case !r.Reading:
		case p.Cancelled: // it has a mark of its own
			s.members.RepairCancelled(t.String())
			s.end(t.String(), t.OID)
		case p.State == checkpoint.TableDone && s.sweeper.Holds(t.String()): // without offsets, no sweep can follow
			s.Abandon(t.String(), t.OID)
		case p.State == checkpoint.TableDone:
			s.sweepFrom[t.OID] = s.polls + 2 // the next poll may have begun before the read ended
			s.sweeper.ReadDone(t.String())
		case p.State == "" || request != r.Request:
			s.Abandon(t.String(), t.OID)
		}
	})
}

func (s *Set) end(table string, oid uint32) {
	s.sweeper.Forget(table)
	delete(s.truncated, table)
	delete(s.sweepFrom, oid)
	s.described = nil
	s.discard(table)
	s.members.SetRepair(table, oid, nil)
	s.o.OnChange()
}

// Abandon ends a repair before its work is done, and marks the table.
func (s *Set) Abandon(table string, oid uint32) {
	s.members.RepairAbandoned(table, oid)
	s.end(table, oid)
}

// LostName abandons a repair whose table is not found under its name. It is repeated if the table has the name back.
func (s *Set) LostName(table string, oid uint32) {
	s.Abandon(table, oid)
	s.members.SweepMissedTable(table, oid, s.o.Received())
}

// replaceHint returns how an operator removes all rows of a table from its consumers, or why that is not possible.
func (s *Set) replaceHint(t sweep.Table, needsTruncate bool) string {
	hint := "repair with: " + plan.RepairCommand(snapshot.Table{Schema: t.Schema, Name: t.Name})
	switch {
	case s.hasAnonymousNeighbors(t):
		return "give the table a topic of its own, or set format.envelope: true" // --replace would empty the others
	case !s.mayTruncate(t):
		return "the topic is shared, so it cannot be truncated; see docs/scale-out.md"
	case needsTruncate && s.truncates() == router.TruncatesNone:
		return "set format.debezium.truncates (docs/debezium.md#truncates), and " + hint
	case needsTruncate && s.truncates() == router.TruncatesOrdered:
		return "if its topic gets no truncates (docs/debezium.md#truncates), give the table a new one; otherwise " + hint
	}
	return hint
}

func (s *Set) markUnswept(t sweep.Table, why string) {
	hint := s.replaceHint(t, why == string(sweep.Keyless))
	s.members.Unswept(t.String(), t.OID, why, hint)
	s.o.Logger.Error().Stringer("table", t).Str("why", why).Str("hint", hint).Msg(logmsg.TopicStale)
}

// markExpired records that consumers may have keys which no sweep can find. Only a truncate removes those.
func (s *Set) markExpired(t sweep.Table) {
	const why = "retention has removed records, so a repair cannot find all keys to delete"
	hint := "rebuild the consumers' copies from the topic, and run: " + command(t.String(), "--dismiss")
	if s.truncates() == router.TruncatesPerPartition && s.mayEmpty(t) {
		hint = s.replaceHint(t, true) + "; or accept that with --dismiss"
	}
	s.members.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Expired},
		fmt.Sprintf("consumers of %s may have stale rows, because %s; %s", t, why, hint))
	s.o.Logger.Error().Stringer("table", t).Str("why", why).Str("hint", hint).Msg(logmsg.TopicStale)
}

// truncatesOwnRows reports whether an obstacle leaves a truncate that removes no rows of others. A topic that may not
// be read does not show who writes to it. So it must be known from an earlier snapshot, and the truncate must name its
// source.
func (s *Set) truncatesOwnRows(r checkpoint.Repair, why sweep.Obstacle) bool {
	if why == sweep.Keyless {
		return true
	}
	return why == sweep.Forbidden && r.Request != "" && !s.records.Unwrapped
}

// replaceInstead orders a read that begins with a truncate, if that can do what the sweep cannot.
func (s *Set) replaceInstead(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) bool {
	if r.Reason == policy.Partition {
		return false // a retention job would empty the consumers' copies every day
	}
	if r.Reason == policy.Compacted {
		return false // the consumers' copies are right
	}
	def, published := s.schedule.Table(t.OID)
	if !published || !s.truncatesOwnRows(r, why) {
		return false
	}
	if !r.Truncate.IsZero() { // the sweep stands in for a truncate that may not be sent
		return false
	}
	if policy.Decide(policy.Unswept, s.facts(def, t, policy.Unswept)) != policy.TruncateThenRead {
		return false
	}
	s.o.Logger.Warn().Stringer("table", t).Str("why", string(why)).Msg(logmsg.SweepImpossible)
	s.readAgain(def, t, r, policy.Replace)
	return true
}

// readAgain orders another read for a repair. A read answers only for the name that its table has, because the marks
// under a former one may be about another table.
func (s *Set) readAgain(def snapshot.Table, t sweep.Table, r checkpoint.Repair, o policy.Origin) {
	if def.String() != t.String() {
		s.LostName(t.String(), t.OID)
		if s.usesTopic(def.String(), t.Topic) {
			s.members.MarkDue(def, tablestate.Need{Cause: stale.Cause(r.Reason), Why: stale.WhyRenamedInRepair})
		}
		return
	}
	next := checkpoint.Repair{Reason: r.Reason, Approved: r.Approved}
	// TRUNCATE a; ALTER TABLE a ADD PRIMARY KEY (id): the read has another key than the repair began with.
	t.Key = s.recordKey(def.String(), def.Key)
	if decided := policy.Decide(o, s.facts(def, t, o)); decided.Reads() {
		s.read(def, t, next, decided, o == policy.Replace)
	} else {
		s.refuseRead(def, t, noTruncate)
	}
}

// StoreRepair implements sweep.Host.
func (s *Set) StoreRepair(t sweep.Table, r *checkpoint.Repair) {
	s.members.SetRepair(t.String(), t.OID, r)
}

// Reading implements sweep.Host.
func (s *Set) Reading(t sweep.Table) bool {
	return s.schedule.Unfinished(t.OID) || s.members.Superseded(t.String()) || s.siblingResends(t) ||
		s.isPaused(t.String()) || s.awaitsPartitions(t)
}

// siblingResends reports whether another child of t's family is being read into their topic. It may have had t's name,
// and until that read ends, its rows would look like rows that t has lost.
func (s *Set) siblingResends(t sweep.Table) (found bool) {
	if s.records.Sharing.Of(t.Schema, t.Name).Root.OID == 0 {
		return false
	}
	s.sweeper.Each(func(other sweep.Table, r checkpoint.Repair) {
		if refills := r.Reading && r.Reason == policy.Topic; refills && other.Topic == t.Topic {
			found = true
		}
	})
	return found
}

// Keeps implements sweep.Host. The decision may be stored under any name of the table, also one that it has got since
// the repair began.
func (s *Set) Keeps(t sweep.Table) bool {
	if s.mayKeepUnrecorded(t) || s.fillKeeps(t) {
		return true
	}
	names := slices.Concat([]string{t.String()}, t.OtherNames, s.members.OtherNames(t.String(), t.OID))
	return slices.ContainsFunc(names, func(name string) bool {
		if name != t.String() && !s.usesTopic(name, t.Topic) {
			return false
		}
		state, err := auditstate.ParseState(s.members.Member(name).Audit)
		if err != nil {
			s.o.Logger.Warn().Err(err).Stringer("table", t).Msg("cannot tell whether rows are kept on purpose; assuming so")
		}
		return err != nil || !state.Kept.IsZero()
	})
}

// Obstructed implements sweep.Host.
func (s *Set) Obstructed(t sweep.Table, r checkpoint.Repair, why sweep.Obstacle) {
	def, published := s.schedule.Table(t.OID)
	switch p, _ := s.schedule.Progress(t.OID); {
	case p.Request != nil && p.Request.Replace: // TruncateRouted sets a mark if it must
	case p.Request != nil && t.Key == nil: // its read begins with a truncate
		if published && !s.truncatesOwnRows(r, why) {
			s.refuseRead(def, t, string(why))
		}
	case !s.replaceInstead(t, r, why):
		s.markUnswept(t, string(why))
	}
}

// Swept implements sweep.Host. The table's marks end only here, and whatever is not known becomes a new one.
func (s *Set) Swept(t sweep.Table, r checkpoint.Repair, o sweep.Outcome) {
	s.end(t.String(), t.OID)
	reread := r.Request != "" && r.Offsets != nil
	if o.Deleted > 0 || reread {
		s.o.Logger.Info().Stringer("table", t).Str("reason", r.Reason).Int64("deletes", o.Deleted).Msg(logmsg.TableSwept)
	}
	if s.replaceInstead(t, r, o.Obstacle) {
		return
	}
	if sweeps(r) && o.DeletedAll() {
		s.members.FormerKeysGone(t.String(), t.FormerKeyTypes)
	}
	if def, published := s.schedule.Table(t.OID); r.Again && published {
		s.o.Logger.Info().Stringer("table", t).
			Msg("deleted keys were other spellings of existing ones; reading the table once more")
		// The former keys are gone, so further deletes must cause no read. Under source.keyless: inserts, each sweep
		// finds rows that the application has deleted since the last one.
		if o.DeletedAll() && policy.ChangesKeys(r.Reason) {
			r.Reason = policy.Gap
		}
		s.readAgain(def, t, r, policy.Admitted)
		return
	}
	o.Doubted = o.Doubted && !s.onlyFills(t, r)
	held := o
	if s.onlyFills(t, r) && !o.LosesTruncate { // no delete is missing, so these keys are all kept on purpose
		held.Kept = 0
	}
	s.noteFilled(t, r)
	s.members.RepairDone(t.String())
	s.HoldDeletes(t, r.Reason, held)
	if o.Gap() == fold.Expired {
		s.markExpired(t)
	}
	if o.Obstacle != sweep.NoObstacle {
		s.markUnswept(t, string(o.Obstacle))
	}
	if sweeps(r) && o.DeletedAll() {
		s.endDismissal(t)
	}
}

// endDismissal is for a topic that has none of the rows left which an operator has kept. A partition may
// have left since the read, so only the audit can tell that of its rows.
func (s *Set) endDismissal(t sweep.Table) {
	if s.Keeps(t) && !s.keepsPartitions(t) {
		s.o.OnKept(snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name}, time.Time{})
	}
}
