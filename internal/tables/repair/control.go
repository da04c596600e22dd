package repair

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// An operator controls and watches comparisons and sweeps like reads.

// Control pauses, resumes or cancels the comparison or the sweep of a table, and reports whether that had an effect.
func (s *Set) Control(a checkpoint.Action, t snapshot.Table) bool {
	name, m := t.String(), s.members.Member(t.String())
	if !tablestate.Scans(m) || m.OID != t.OID {
		return false
	}
	switch paused := stale.Paused.IsPending(m); {
	case a == checkpoint.ActionPause && !paused:
		s.members.Pause(t)
		s.o.Logger.Warn().Stringer("table", t).Msg("repair paused")
	case a == checkpoint.ActionResume && paused:
		s.members.Unpause(name)
		s.o.Logger.Info().Stringer("table", t).Msg("repair resumed")
	case a == checkpoint.ActionCancel:
		s.cancel(t, m)
	default:
		return false
	}
	s.comparisons.applyPauses(false)
	return true
}

func (s *Set) cancel(t snapshot.Table, m checkpoint.Member) {
	if m.Repair != nil && !m.Repair.Reading {
		s.members.RepairCancelled(t.String())
		s.whole.end(t.String(), t.OID)
		s.report.markUndecided(t, tablestate.Need{Cause: stale.Cause(m.Repair.Reason), Why: "it may have rows that are gone"},
			"its sweep was cancelled")
		return
	}
	const why = "its comparison was cancelled"
	if q := questionOf(m); t.Outbox {
		s.comparisons.giveUp(t, q, why)
	} else {
		s.comparisons.closeQuestion(t)
		s.report.markUndecided(t, q.need(), why)
	}
}

// Show makes a status show a table as done only when its comparison and its sweep are.
func (s *Set) Show(status *snapshot.Status) {
	if s.Idle() {
		return
	}
	for name, table := range status.Tables {
		m := s.members.Member(name)
		p, _ := s.schedule.Progress(m.OID)
		if table.State == string(checkpoint.TableDone) && tablestate.Scans(m) {
			status.Done--
		} else if !tablestate.ScansBeside(m, p) {
			continue
		}
		progress := s.whole.sweeper.Progress(name)
		table.State = "sweeping"
		if m.Repair == nil {
			table.State, progress = s.comparisons.activity(name, m)
		}
		if progress != nil {
			table.Scanned, table.ToScan = progress.Done.Load(), max(progress.Total.Load(), progress.Done.Load())
		}
		if s.tables.isPaused(name) {
			table.State = "paused"
			status.Paused++
		}
		status.Tables[name] = table
	}
}
