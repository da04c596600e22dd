package tablestate

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// Phase is what happens to a table besides the stream. No phase is stored by its name, so none can disagree with the
// checkpoint. PhaseOf derives it from the table's marks, its repair and the progress of its read.
type Phase uint8

// The phases, with who sets and ends each. In all but the first two, the topic is not expected to equal the table.
const (
	// Idle means that the table is only streamed. It may have warnings. It follows when no other phase applies.
	Idle Phase = iota
	// AwaitsApproval means that a read, a comparison or deletes wait for an operator. Package repair sets it with
	// [Phases.AwaitApproval]. It ends with its mark: by an approval, a dismissal, or when the work needs no approval.
	AwaitsApproval
	// Comparing means that the table is compared with its topic, and that the difference is sent. Package repair sets
	// it with [Phases.BeginComparing], and ends it with [Phases.EndComparing] or by beginning a read. After a lost slot,
	// package recovery writes the same marks into the checkpoint.
	Comparing
	// AwaitsStream means that a difference is found, and the stream has not passed it yet. A detector sets it with a
	// finding or with [DueMarks.MarkDue]. Package repair ends it with [DueMarks.TakeDue].
	AwaitsStream
	// Waiting means that a read waits for the topic's end offsets, and then for the running transactions. Whoever
	// orders the read sets it in the snapshot.Schedule: package repair, or package capture for a new table or a request.
	Waiting
	// Reading means that the table's rows are sent. The snapshot.Merger sets it when the wait is over, and ends it.
	Reading
	// Paused means that an operator has stopped the work. For a comparison or a sweep, package repair sets it with
	// [Phases.Pause] and ends it with [Phases.Unpause]. For a read, snapshot.Requests has the Merger do both.
	Paused
	// Sweeping means that the keys which are gone get deletes. Package repair stores the repair with
	// [Repairs.SetRepair] when it orders the read. The phase follows that read, and ends when the repair is removed.
	Sweeping
	// Left means that the table is not captured for now. Package membership sets and ends it with [Names.StoreProof].
	// Package capture sets it for a table that is set aside.
	Left
)

// Busy reports whether the connector is changing the topic other than through the stream, or may be about to.
func (p Phase) Busy() bool { return p > AwaitsApproval }

// PhaseOf returns the phase that a checkpoint has for a table.
func PhaseOf(m checkpoint.Member, p checkpoint.TableProgress) Phase {
	switch unfinished := p.State != "" && p.State != checkpoint.TableDone; {
	case unfinished && p.Paused:
		return Paused
	case p.State == checkpoint.TableWaiting:
		return Waiting
	case unfinished:
		return Reading
	case stale.Paused.IsPending(m) && Scans(m):
		return Paused
	case m.Repair != nil:
		return Sweeping
	case checkpoint.HasLeft(m):
		return Left
	case stale.Due.IsPending(m):
		return AwaitsStream
	case InDoubt(m):
		return Comparing
	case NeedsApproval(m):
		return AwaitsApproval
	}
	return Idle
}

// OnlyCompletes reports whether a read only completes rows of the stream, and nothing else makes its table busy.
func OnlyCompletes(m checkpoint.Member, p checkpoint.TableProgress) bool {
	return CompletesRows(p) && !p.Paused && !PhaseOf(m, checkpoint.TableProgress{}).Busy()
}

// ReadsUnasked reports whether the connector is reading or sweeping a table on its own, or has scheduled that.
// It is false for the connector's first snapshot and for an operator's read, which the operator knows about.
func ReadsUnasked(cp checkpoint.Checkpoint, table string, oid uint32) bool {
	m, p := cp.Members[table], cp.Tables[oid]
	switch phase := PhaseOf(m, p); {
	case phase != Waiting && phase != Reading:
		return phase == Sweeping || phase == AwaitsStream
	case m.Repair != nil:
		return true
	case p.Request != nil:
		return !RequesterOf(p.Request).IsUser()
	case phase == Waiting, ReadsOnlyKeys(p):
		return true
	}
	for _, other := range cp.Members {
		if other.Since != 0 && other.Since < m.Since { // so the table has joined after the first start
			return true
		}
	}
	return false
}

// Phases answers which phase a table is in, and has the transitions that are warnings.
type Phases struct {
	members  *Members
	warnings *WarningMarks
	dues     *DueMarks
	schedule *snapshot.Schedule

	aside, changing func(oid uint32) bool // see Options
}

// Phase returns the phase of a published table. It is PhaseOf, with what the session knows and no checkpoint has yet.
func (p *Phases) Phase(t snapshot.Table) Phase {
	m := p.members.Member(t.String())
	progress, known := p.schedule.Progress(t.OID)
	switch {
	case p.dues.AwaitsReread(t.OID), p.changing(t.OID):
		return AwaitsStream
	case p.aside(t.OID) || m.OID != t.OID:
		return Left
	case !known && p.schedule.Wanted(t): // the next poll schedules its first snapshot
		return Waiting
	}
	return PhaseOf(m, progress)
}

// BeginComparing adds a mark for which stale.AsksComparison is true. An approval was for the earlier marks only.
func (p *Phases) BeginComparing(t snapshot.Table, mark stale.Mark, text string) {
	p.warnings.RemoveMarks(t.String(), stale.Approved.Is)
	p.warnings.MarkStale(t.String(), t.OID, mark, text)
}

// EndComparing removes the marks that ask for a comparison.
func (p *Phases) EndComparing(table string) { p.warnings.RemoveMarks(table, stale.AsksComparison) }

// AwaitApproval adds a mark of the kind ReadWaits, Undecided or DeletesWait. The last replaces the earlier ones of its
// kind, because each sweep counts the keys again.
func (p *Phases) AwaitApproval(t snapshot.Table, mark stale.Mark, text string) {
	if mark.Kind == stale.DeletesWait {
		p.warnings.RemoveMarks(t.String(), stale.DeletesWait.Is)
	}
	p.warnings.MarkStale(t.String(), t.OID, mark, text)
}

// Pause records that an operator has paused a table's comparison or sweep.
func (p *Phases) Pause(t snapshot.Table) {
	p.warnings.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.Paused, Remedy: stale.Resume},
		"the repair of "+t.String()+" is paused")
}

// Unpause undoes Pause.
func (p *Phases) Unpause(table string) { p.warnings.RemoveMarks(table, stale.Paused.Is) }
