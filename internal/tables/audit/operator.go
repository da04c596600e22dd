package audit

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// Request has a table compared without a budget, and repaired. The request is stored until that is done. It
// returns false if an earlier request has not begun yet, and so covers this one.
func (a *Auditor) Request(def snapshot.Table) bool {
	t := a.table(def)
	if t.state.Requested && !t.answers {
		return false
	}
	t.state.Requested, t.answers = true, false
	a.compareAgain(t)
	return true
}

// AcceptDuplicates records that an operator has dealt with the duplicates that were written up to a time. It
// returns false if they are accepted already.
func (a *Auditor) AcceptDuplicates(def snapshot.Table, until time.Time) bool {
	t := a.table(def)
	if !until.After(t.state.Accepted) {
		return false
	}
	t.state.Accepted = until.UTC()
	a.compareAgain(t)
	return true
}

// KeepRows records that an operator has accepted a topic that may have rows which the table does not. The zero
// time ends that.
func (a *Auditor) KeepRows(def snapshot.Table, now time.Time) {
	t := a.table(def)
	t.state.Kept = now.UTC().Truncate(time.Millisecond)
	a.sender.Deletes.Refold(def.String())
	a.compareAgain(t)
}

// KeepPartition is KeepRows for source.dropped-partitions. See tablestate.AuditState for reloaded.
func (a *Auditor) KeepPartition(def snapshot.Table, now time.Time, reloaded bool) {
	if reloaded {
		a.table(def).state.Reloaded = true
	}
	a.KeepRows(def, now)
}

// ProtectRows makes deletes wait for approval as KeepRows does, but excuses no extra key: every record is newer.
func (a *Auditor) ProtectRows(def snapshot.Table) {
	if a.table(def).state.Kept.IsZero() {
		a.KeepRows(def, time.Unix(0, 0))
	}
}

// compareAgain stores an operator's decision, and discards a result from before it.
func (a *Auditor) compareAgain(t *table) {
	if t.step == comparing || t.step == held {
		a.abandon(t)
	}
	if len(t.state.Differences) > 0 { // their warning must end with them
		t.state.NotBefore = time.Time{}
	}
	t.state.Ended, t.due, a.wake = time.Time{}, time.Time{}, true
	a.store(t)
}

// whyKeep returns why the extra keys of a table may be deleted only on request, or "". The connector does not sweep
// such a topic on its own either. No record shows whether its key is among those that consumers are meant to keep.
func (a *Auditor) whyKeep(t *table) string {
	switch {
	case t.answers:
	case slices.ContainsFunc(a.host.Marks(t.def.String()), stale.IsAboutTable):
		return "the table has a warning, which walrelay dismiss ends"
	case a.keeps(t.def):
		return "a dismissal or source.dropped-partitions has kept rows"
	case checkpoint.Omits(a.host.Member(t.def.String()), 't'):
		return "the publication does not send truncates"
	}
	return ""
}
