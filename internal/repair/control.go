package repair

import (
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/fold"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// An operator controls and watches comparisons and sweeps like reads.

// Control pauses, resumes or cancels the comparison or the sweep of a table, and reports whether that had an effect.
func (s *Set) Control(a checkpoint.Action, t snapshot.Table) bool {
	name, m := t.String(), s.members.Member(t.String())
	if !policy.Scans(m) || m.OID != t.OID {
		return false
	}
	switch paused := stale.Paused.IsPending(m); {
	case a == checkpoint.ActionPause && !paused:
		s.members.MarkStale(name, t.OID, stale.Mark{Kind: stale.Paused},
			fmt.Sprintf("the repair of %s is paused; continue it with: %s", t, command(name, "--resume")))
		s.o.Logger.Warn().Stringer("table", t).Msg("repair paused")
	case a == checkpoint.ActionResume && paused:
		s.members.RemoveMarks(name, stale.Paused.Is)
		s.o.Logger.Info().Stringer("table", t).Msg("repair resumed")
	case a == checkpoint.ActionCancel:
		s.cancel(t, m)
	default:
		return false
	}
	s.applyPauses(false)
	return true
}

func (s *Set) cancel(t snapshot.Table, m checkpoint.Member) {
	if m.Repair != nil && !m.Repair.Reading {
		s.members.RepairCancelled(t.String())
		s.end(t.String(), t.OID)
		s.markUndecided(t, tablestate.Need{Cause: stale.Cause(m.Repair.Reason), Why: "it may have rows that are gone"},
			"its sweep was cancelled")
		return
	}
	const why = "its comparison was cancelled"
	if q := questionOf(m); t.Outbox {
		s.giveUp(t, q, why)
	} else {
		s.closeQuestion(t)
		s.markUndecided(t, q.need(), why)
	}
}

func (s *Set) isPaused(table string) bool { return stale.Paused.IsPending(s.members.Member(table)) }

// endOrphanedPauses lets the sweeps end that no operator could resume:
//
//	/* the sweep is paused */ DROP TABLE a
func (s *Set) endOrphanedPauses() {
	s.sweeper.Each(func(t sweep.Table, _ checkpoint.Repair) {
		if !s.isPaused(t.String()) {
			return
		}
		now, published := s.schedule.Table(t.OID)
		if !published || now.String() != t.String() || s.members.Member(t.String()).OID != t.OID {
			s.members.RemoveMarks(t.String(), stale.Paused.Is)
		}
	})
}

// applyPauses stops the work of the tables that are paused. It keeps its progress, unless other tables wait behind it.
func (s *Set) applyPauses(othersDue bool) {
	b := s.background
	for name, c := range b.comparisons {
		paused := s.isPaused(name)
		c.progress.Paused.Store(paused)
		blocksOthers := othersDue || len(b.comparisons) > 1
		switch {
		case !paused:
		case c.phase == comparing && blocksOthers:
			for _, other := range b.job.list {
				if s.counts(other) {
					s.discard(other.table.String())
				}
			}
		case c.phase == sending, blocksOthers:
			s.discard(name)
		}
	}
	s.sweeper.Pause(s.isPaused)
	s.deleter.Pause(s.isPaused)
}

// Show makes a status show a table as done only when its comparison and its sweep are.
func (s *Set) Show(status *plan.Status) {
	if s.Idle() {
		return
	}
	for name, table := range status.Tables {
		m := s.members.Member(name)
		p, _ := s.schedule.Progress(m.OID)
		if table.State == string(checkpoint.TableDone) && policy.Scans(m) {
			status.Done--
		} else if !policy.ScansBeside(m, p) {
			continue
		}
		var progress *fold.Progress
		table.State, progress = s.activity(name, m)
		if progress != nil {
			table.Scanned, table.ToScan = progress.Done.Load(), max(progress.Total.Load(), progress.Done.Load())
		}
		if s.isPaused(name) {
			table.State = "paused"
			status.Paused++
		}
		status.Tables[name] = table
	}
}

func (s *Set) activity(name string, m checkpoint.Member) (state string, _ *fold.Progress) {
	switch c := s.background.comparisons[name]; {
	case m.Repair != nil:
		return "sweeping", s.sweeper.Progress(name)
	case s.Waits(m.OID):
		return string(checkpoint.TableWaiting), nil
	case c == nil:
		return "comparing", nil
	case c.phase == deleting:
		return "sweeping", s.deleter.Progress(name)
	case c.phase == sending:
		var sent fold.Progress
		sent.Done.Store(c.rows)
		sent.Total.Store(c.differences() - c.result.Differences[extra])
		return "repairing", &sent
	default:
		return "comparing", &c.progress
	}
}
