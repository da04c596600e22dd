package tablestate

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// InDoubt reports whether a table is still to be compared with its topic, and needs no operator for that.
func InDoubt(m checkpoint.Member) bool {
	doubted := stale.Doubt.IsPending(m) || stale.RemovalDoubt.IsPending(m) || stale.Found.IsPending(m)
	return doubted && !stale.ReadWaits.IsPending(m) && checkpoint.IsCaptured(m)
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
	return waits && checkpoint.IsCaptured(m)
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
