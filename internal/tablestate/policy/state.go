package policy

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tablestate/memberstate"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
)

// State is what happens to a table besides the stream. internal/capture/DESIGN.md has the transitions.
type State uint8

// The states. In all but the first two, the topic is not expected to equal the table.
const (
	Idle           State = iota
	AwaitsApproval       // of a read, or of deletes
	Comparing
	AwaitsStream // a difference is found, and the stream has not passed it yet
	Waiting      // for the topic's end offsets, and then for the running transactions
	Reading
	Paused
	Sweeping
	Left // not captured for now
)

// Busy reports whether the connector is changing the topic other than through the stream, or may be about to.
func (s State) Busy() bool { return s > AwaitsApproval }

// StateOf returns the state that a checkpoint has for a table.
func StateOf(m checkpoint.Member, p checkpoint.TableProgress) State {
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
	case memberstate.HasLeft(m):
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

// InDoubt reports whether a table is still to be compared with its topic, and needs no operator for that.
func InDoubt(m checkpoint.Member) bool {
	doubted := stale.Doubt.IsPending(m) || stale.RemovalDoubt.IsPending(m) || stale.Found.IsPending(m)
	return doubted && !stale.ReadWaits.IsPending(m) && memberstate.IsCaptured(m)
}

// Scans reports whether a table has a comparison or a sweep that an operator can pause or cancel.
func Scans(m checkpoint.Member) bool {
	sweeping := m.Repair != nil && !m.Repair.Reading
	return sweeping || InDoubt(m)
}

// ScansBeside reports whether a table Scans beside a read that only completes rows. Ordinary writes start and end such
// reads all the time, so the status and an operator's request are about the scan.
func ScansBeside(m checkpoint.Member, p checkpoint.TableProgress) bool {
	return Scans(m) && CompletesRows(p) && !p.Paused
}

// NeedsApproval reports whether a read or deletes of a table wait for an operator.
func NeedsApproval(m checkpoint.Member) bool {
	waits := stale.ReadWaits.IsPending(m) || stale.DeletesWait.IsPending(m) || stale.Undecided.IsPending(m)
	return waits && memberstate.IsCaptured(m)
}

// ReadsUnasked reports whether the connector is reading or sweeping a table on its own, or has scheduled that.
// It is false for the connector's first snapshot and for an operator's read, which the operator knows about.
func ReadsUnasked(cp checkpoint.Checkpoint, table string, oid uint32) bool {
	m, p := cp.Members[table], cp.Tables[oid]
	switch state := StateOf(m, p); {
	case state != Waiting && state != Reading:
		return state == Sweeping || state == AwaitsStream
	case m.Repair != nil:
		return true
	case p.Request != nil:
		return !RequesterOf(p.Request).IsUser()
	case state == Waiting, ReadsOnlyKeys(p):
		return true
	}
	for _, other := range cp.Members {
		if other.Since != 0 && other.Since < m.Since { // so the table has joined after the first start
			return true
		}
	}
	return false
}

// ReadsOnlyKeys reports whether all that is left of a read is keys to re-read.
func ReadsOnlyKeys(p checkpoint.TableProgress) bool {
	return p.State == checkpoint.TableReading && !p.Whole && len(p.Ranges) == 0
}

// CompletesRows reports whether a read only adds the large values that changes in the stream have lacked.
func CompletesRows(p checkpoint.TableProgress) bool {
	return ReadsOnlyKeys(p) && p.Key != nil && p.Request == nil
}

// LostKeys reports whether p is the stored form of such a read, whose keys are hidden. Unless something else finds those
// rows, it resumes as a read of the whole table.
func LostKeys(p checkpoint.TableProgress) bool {
	return p.State == checkpoint.TablePending && p.Key != nil && p.Request == nil
}

// OnlyCompletes reports whether a read CompletesRows, and nothing else makes its table busy.
func OnlyCompletes(m checkpoint.Member, p checkpoint.TableProgress) bool {
	return CompletesRows(p) && !p.Paused && !StateOf(m, checkpoint.TableProgress{}).Busy()
}
