package repair

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/capture/membership"
	"github.com/walrelay/walrelay/internal/capture/policy"
	"github.com/walrelay/walrelay/internal/capture/stale"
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
		s.members.ProbeKeys(s.o.Received(), func(oid uint32) (*replication.Relation, error) {
			return s.o.Describe(context.Background(), oid) // it has a timeout, and ignores the stop signal
		})
		s.followRenames()
	}
	s.reads = 0
	for _, due := range s.members.TakeDue(s.o.Received(), s.now) {
		if due.Cause == stale.Unaccounted {
			s.accountForFirstRead(due.Table, due.Need)
		} else {
			s.decide(due.Table, due.Need)
		}
	}
	if s.reads > maxLogged {
		s.o.Logger.Info().Int("more", s.reads-maxLogged).Msg(logmsg.TableReread)
	}
	if polled {
		s.releaseShrunk()
	}
	s.closeLedgers()
	s.compareNext()
}

// decide does what policy.Decide says about a need.
func (s *Set) decide(def snapshot.Table, n membership.Need) {
	t, origin := s.Describe(def), policy.Detected
	if !n.Certain() {
		origin, n.Cause = policy.Doubted, policy.CauseOf(n.Why)
	}
	facts := s.facts(def, t, origin)
	decided := policy.Decide(origin, facts)
	if decided == policy.Compare {
		s.compareTable(def, n.Why)
		return
	}
	s.members.CoverRecords(t.String(), s.o.Received())
	log := s.o.Logger.With().Stringer("table", t).Stringer("why", n.Why).Logger()
	switch {
	case decided.Reads():
		request := s.read(def, t, checkpoint.Repair{Reason: string(n.Cause)}, decided, false)
		s.o.Count(string(n.Cause))
		s.reads++
		if decided == policy.TruncateThenRead && s.reads <= maxLogged { // consumers notice that
			log.Warn().Str("request", request).Msg(logmsg.TableReread)
		} else if s.reads <= maxLogged {
			log.Info().Str("request", request).Msg(logmsg.TableReread)
		}
	case decided == policy.AskApproval:
		s.askApproval(def, n)
	case !facts.Wanted:
		s.members.Missed(def, n.Why)
		log.Error().Str("hint", plan.RepairCommand(def)).Msg(logmsg.TableRereadDisabled)
	default:
		s.refuseRead(def, t, noTruncate)
	}
}
