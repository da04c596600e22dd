package repair

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Each of these calls concerns one part of the Set.

// Describe returns a table as a sweep needs it.
func (s *Set) Describe(def snapshot.Table) sweep.Table { return s.tables.Describe(def) }

// Relation returns the definition for a table's deletes, or nil.
func (s *Set) Relation(ctx context.Context, t sweep.Table) (*replication.Relation, error) {
	return s.tables.relation(ctx, t)
}

// HoldDeletes marks a table if deletes of its repair wait for approval.
func (s *Set) HoldDeletes(t sweep.Table, cause string, o sweep.Outcome) {
	s.report.holdDeletes(t, cause, o)
}

// ReplacesFirstRead must be asked before a first read is scheduled. If it is true, a repair reads the table instead.
func (s *Set) ReplacesFirstRead(t snapshot.Table) bool { return s.first.leaveToRepair(t) }

// FirstRead must be called when a table's first read is scheduled or resumed, unless the slot's snapshot covers it.
func (s *Set) FirstRead(t snapshot.Table) { s.first.open(t) }

// Passing must see every change of the stream, and the truncate of a read.
func (s *Set) Passing(c *replication.Change) { s.first.passing(c) }

// Repeats must see every row of a read. It reports whether a row is skipped, because the topic has it.
func (s *Set) Repeats(c *replication.Change) bool { return s.first.repeats(c) }

// Resume continues the stored repairs, and begins those of first snapshots. Call it once the Merger has its tables.
func (s *Set) Resume(ctx context.Context, cp checkpoint.Checkpoint) { s.whole.resumeAll(ctx, cp) }

// Follow must precede a checkpoint, and each read that is not part of a repair.
func (s *Set) Follow() { s.whole.follow() }

// Reads reports whether the read of a table is part of a repair.
func (s *Set) Reads(table string, oid uint32) bool { return s.whole.isRepairRead(table, oid) }

// Holds reports whether a table's read must not be released yet, because its repair lacks the topic's end offsets.
func (s *Set) Holds(oid uint32) bool { return s.whole.holds(oid) }

// LostName abandons a repair whose table is not found under its name.
func (s *Set) LostName(table string, oid uint32) { s.whole.lostName(table, oid) }

// CheckName must see the table of every row of a read.
func (s *Set) CheckName(read *replication.Relation) { s.whole.checkName(read) }

// StartsOver is for a read that begins again with a truncate. It reports whether the read is ordered anew instead.
func (s *Set) StartsOver(rel *replication.Relation) bool { return s.whole.startsOver(rel) }

// WithholdsTruncate reports whether the truncate with which the Merger begins a whole read must not be sent.
func (s *Set) WithholdsTruncate(rel *replication.Relation) bool {
	return s.whole.withholdsTruncate(rel)
}

// TruncateRouted records whether a truncate has become a record.
func (s *Set) TruncateRouted(c *replication.Change, sent bool) { s.whole.truncateRouted(c, sent) }

// DeadLettered records that a change or a row became a dead letter.
func (s *Set) DeadLettered(c *replication.Change, keyOf func(*replication.Change) ([]byte, error)) {
	s.whole.deadLettered(c, keyOf)
}

// Watch discards the comparisons whose results no longer count. Call it before a read or a sweep can end.
func (s *Set) Watch() { s.comparisons.watch() }

// Waiting is snapshot.Merger.Waiting for comparisons.
func (s *Set) Waiting() []snapshot.Wait { return s.comparisons.waiting() }

// Waits reports whether a table is among Waiting.
func (s *Set) Waits(oid uint32) bool { return s.comparisons.isWaiting(oid) }

// Release ends the waits of comparisons, and returns the others.
func (s *Set) Release(released []snapshot.Wait) []snapshot.Wait {
	return s.comparisons.release(released)
}

// AwaitsPoll reports whether a catalog poll would move a comparison on.
func (s *Set) AwaitsPoll() bool { return s.comparisons.polls < s.comparisons.awaitedPoll }

// ExtendPauses must precede the Reconcile of an early poll.
func (s *Set) ExtendPauses() { s.comparisons.extendPauses() }

// ClaimsRow reports whether a row that was read belongs to a difference, and counts it if so.
func (s *Set) ClaimsRow(oid uint32) bool { return s.comparisons.claimsRow(oid) }

// Interrupt ends a table's comparison, or the sending of its difference. It reports whether there was one.
func (s *Set) Interrupt(t snapshot.Table, why string) bool { return s.comparisons.interrupt(t, why) }
