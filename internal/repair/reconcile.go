package repair

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// maxLogged limits how many re-read tables are logged at once. One ALTER PUBLICATION can affect all tables.
const maxLogged = 20

// Reconcile acts on the marks that are due. It is the only place where a finding becomes a comparison, a read, a wait
// for approval or a warning. The result enters the next checkpoint, together with the end of those marks.
// polled means that a catalog poll has been applied since the last call.
func (s *Set) Reconcile(polled bool) {
	if polled {
		s.o.Detector.ProbeKeys(s.o.Received(), func(oid uint32) (*replication.Relation, error) {
			return s.o.Describe(context.Background(), oid) // it has a timeout, and ignores the stop signal
		})
		s.followRenames()
	}
	s.reads = 0
	for _, due := range s.members.TakeDue(s.o.Received(), s.now) {
		if due.Cause == stale.Unaccounted {
			s.accountForFirstRead(due.Table, due.Need)
		} else {
			s.decide(due.Table, due.Need, due.All...)
		}
	}
	if polled {
		s.polled()
	}
	s.advance()
	if s.reads > maxLogged {
		s.o.Logger.Info().Int("more", s.reads-maxLogged).Msg(logmsg.TableReread)
	}
	s.closeLedgers()
}

func (s *Set) polled() {
	s.polls++
	s.endOrphanedPauses()
	s.releaseWaiting()
	if s.Idle() {
		s.clearShelves()
	}
	if !s.Idle() || s.showsWork {
		s.o.OnChange()
	}
	s.showsWork = !s.Idle()
}

// decide does what policy.Decide says about the weightiest need of a table. others has the rest, and may repeat it.
func (s *Set) decide(def snapshot.Table, n tablestate.Need, others ...tablestate.Need) {
	t, origin, needs := s.Describe(def), policy.Detected, append(slices.Clip(others), n)
	if !n.Certain() {
		origin, n.Cause = policy.Doubted, policy.CauseOf(n.Why)
	}
	facts := s.facts(def, t, origin)
	facts.Partial = s.differenceFits(def, t) && !slices.ContainsFunc(needs, s.affectsAllRows)
	// ALTER TABLE a ATTACH PARTITION a_new …; DROP TABLE a_old: the rows that a read has sent stay right.
	if !slices.ContainsFunc(needs, func(n tablestate.Need) bool { return n.Cause != policy.Partition }) {
		facts.Partial = s.differenceFitsAfterRead(def, t)
	}
	if facts.ComparesFirst(origin) { // dueTables applies the limit
		s.compareFirst(def, needs)
		switch {
		case s.needsNoComparison(def, question{needs: needs}): // dueTables announces the read
		case origin == policy.Doubted:
			s.o.Logger.Info().Stringer("table", t).Stringer("why", n.Why).Msg(logmsg.TableInDoubt)
		case !facts.AboveLimit:
			s.announce(def, n)
		}
		return
	}
	switch asks := policy.Decide(origin, facts) == policy.AskApproval; {
	case asks && origin == policy.Doubted:
		s.markUndecided(def, n, notComparable)
	case n.Cause == policy.Compacted && !facts.Wanted: // the copies are right, so --replace would be too much
		s.markUndecided(def, n, "its snapshots are off")
	case asks:
		s.o.Detector.CoverRecords(t.String(), s.o.Received())
		s.askApproval(def, n)
	case s.needsNoComparison(def, question{needs: needs}) && !s.isRead(def):
		s.resend(def)
		s.announce(def, n)
	case s.readWhole(def, n, false):
		s.announce(def, n)
	}
}

// affectsAllRows reports whether a need takes a read of the whole table. Ordinary writes can share a deferrable key at
// any rate, and would keep a comparison from ever ending.
func (s *Set) affectsAllRows(n tablestate.Need) bool {
	if n.Why == stale.WhySharedKey || n.Why == stale.WhyColumnWithheld || n.Why == stale.WhyColumnExcluded {
		return true
	}
	return n.Certain() && !s.sendsDifference(n.Cause)
}

func (s *Set) compareFirst(t snapshot.Table, needs []tablestate.Need) {
	for _, n := range needs {
		s.askAbout(t, n)
		if n.Certain() {
			s.replaceFirstRead(t)
		}
		if n.Cause == policy.Replaced {
			s.o.Detector.AdoptRecords(t)
		}
	}
}

// replaceFirstRead keeps a table that returns, or has taken a name, from being read as a new one.
func (s *Set) replaceFirstRead(t snapshot.Table) {
	if _, known := s.schedule.Progress(t.OID); !known {
		rows, _ := s.aboveLimit(t)
		s.schedule.Set(t, checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone, Rows: rows, Began: s.now})
	}
}

// readWhole orders a read that has passed the limit, and reports whether the configuration allows it. Otherwise it
// marks the table.
func (s *Set) readWhole(def snapshot.Table, n tablestate.Need, deletesApproved bool) bool {
	t := s.Describe(def)
	s.o.Detector.CoverRecords(t.String(), s.o.Received())
	if !s.schedule.Wanted(def) {
		s.members.Missed(def, n.Why)
		s.o.Logger.Error().Stringer("table", t).Stringer("why", n.Why).Str("hint", plan.RepairCommand(def)).
			Msg(logmsg.TableRereadDisabled)
		return false
	}
	decided := policy.Decide(policy.Admitted, s.facts(def, t, policy.Admitted))
	if !decided.Reads() {
		s.refuseRead(def, t, noTruncate)
		return false
	}
	s.read(def, t, checkpoint.Repair{Reason: string(n.Cause), Approved: deletesApproved}, decided, false)
	return true
}

// announce logs and counts an automatic repair.
func (s *Set) announce(t snapshot.Table, n tablestate.Need) {
	s.o.Count(string(n.Cause))
	s.reads++
	if s.reads > maxLogged {
		return
	}
	level := s.o.Logger.Info
	if s.recordKey(t.String(), t.Key) == nil { // consumers notice its truncate
		level = s.o.Logger.Warn
	}
	line := level().Stringer("table", t).Stringer("why", n.Why)
	if r, reads := s.sweeper.Repair(t.String()); reads {
		line = line.Str("request", r.Request)
	}
	line.Msg(logmsg.TableReread)
}
