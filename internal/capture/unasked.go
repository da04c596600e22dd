package capture

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/capture/policy"
)

// ReadsUnasked reports whether the connector is reading or sweeping a table on its own, or has scheduled that.
// It is false for the connector's first snapshot and for an operator's read, which the operator knows about.
func ReadsUnasked(cp checkpoint.Checkpoint, table string, oid uint32) bool {
	p, known := cp.Tables[oid]
	switch {
	case p.Paused:
		return false
	case cp.Members[table].Repair != nil:
		return true
	case !known || p.State == checkpoint.TableDone:
		return false
	case p.Request != nil:
		return !policy.RequesterOf(p.Request).IsUser()
	}
	return p.State == checkpoint.TableWaiting || readsOnlyKeys(p) || joinedLater(cp.Members, table)
}

// joinedLater reports whether another table was captured before this one.
func joinedLater(members map[string]checkpoint.Member, table string) bool {
	since := members[table].Since
	for _, m := range members {
		if m.Since != 0 && m.Since < since {
			return true
		}
	}
	return false
}
