package repair

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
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
	s.report.announced = 0
	for _, due := range s.members.TakeDue(s.o.Received(), s.now) {
		if due.Cause != stale.Unaccounted {
			s.decide(due.Table, due.Need, due.All...)
		} else if n, remains := s.first.account(due.Table, due.Need); remains {
			s.decide(due.Table, n)
		}
	}
	if polled {
		s.polled()
	}
	s.comparisons.advance()
	if s.report.announced > maxLogged {
		s.o.Logger.Info().Int("more", s.report.announced-maxLogged).Msg(logmsg.TableReread)
	}
	s.first.closeLedgers()
}

func (s *Set) polled() {
	s.whole.polls++
	s.comparisons.polls++
	s.whole.endOrphanedPauses()
	s.releaseWaiting()
	if s.Idle() {
		s.comparisons.clearShelves()
	}
	if !s.Idle() || s.showsWork {
		s.o.OnChange()
	}
	s.showsWork = !s.Idle()
}

// decide does what tablestate.Decide says about the weightiest need of a table. others has the rest, and may repeat it.
func (s *Set) decide(def snapshot.Table, n tablestate.Need, others ...tablestate.Need) {
	t, origin, needs := s.tables.Describe(def), tablestate.OriginDetected, append(slices.Clip(others), n)
	if !n.Certain() {
		origin, n.Cause = tablestate.OriginDoubted, tablestate.CauseOf(n.Why)
	}
	facts := s.tables.facts(def, t, origin)
	sends := s.comparisons.extentOf(def, question{needs: needs}, nil).extent
	facts.Partial = sends == theDifference
	if facts.ComparesFirst(origin) { // dueTables applies the limit
		s.compareFirst(def, needs)
		switch {
		case sends == resend: // dueTables announces the read
		case origin == tablestate.OriginDoubted:
			s.o.Logger.Info().Stringer("table", t).Stringer("why", n.Why).Msg(logmsg.TableInDoubt)
		case !facts.AboveLimit:
			s.report.announce(def, n)
		}
		return
	}
	switch asks := tablestate.Decide(origin, facts) == tablestate.PlanAskApproval; {
	case asks && origin == tablestate.OriginDoubted:
		s.report.markUndecided(def, n, notComparable)
	case n.Cause == tablestate.CauseCompacted && !facts.Wanted: // the copies are right, so --replace would be too much
		s.report.markUndecided(def, n, "its snapshots are off")
	case asks:
		s.o.Detector.CoverRecords(t.String(), s.o.Received())
		s.askApproval(def, n)
	case sends == resend:
		s.whole.resend(def)
		s.report.announce(def, n)
	case s.whole.readWhole(def, n, false):
		s.report.announce(def, n)
	}
}

func (s *Set) compareFirst(t snapshot.Table, needs []tablestate.Need) {
	for _, n := range needs {
		s.comparisons.askAbout(t, n)
		if n.Certain() {
			s.replaceFirstRead(t)
		}
		if n.Cause == tablestate.CauseReplaced {
			s.o.Detector.AdoptRecords(t)
		}
	}
}

// replaceFirstRead keeps a table that returns, or has taken a name, from being read as a new one.
func (s *Set) replaceFirstRead(t snapshot.Table) {
	if _, known := s.schedule.Progress(t.OID); !known {
		rows, _ := s.tables.aboveLimit(t)
		s.schedule.Set(t, checkpoint.TableProgress{Table: t.String(), State: checkpoint.TableDone, Rows: rows, Began: s.now})
	}
}

// CompareOutbox finds out whether partitions that were attached to an outbox have rows without an event.
func (s *Set) CompareOutbox(t snapshot.Table, partitions string) {
	s.comparisons.ask(t, stale.Mark{Kind: stale.Doubt, Subject: stale.Subject(partitions)},
		fmt.Sprintf("%s is being compared with its events, because %s was attached", t, partitions))
	s.o.Logger.Info().Stringer("table", t).Str("partitions", partitions).
		Msg("partition was attached to an outbox table; checking that each row has its event")
}

// CompareRemoved finds out whether a topic has rows that partitions may have lost. A difference causes no repair.
func (s *Set) CompareRemoved(t snapshot.Table, removal stale.Mark, text string) {
	s.comparisons.ask(t, removal, text)
}
