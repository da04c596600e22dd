package lookup

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
)

// StoredOutboxes returns, by OID, the tables that a checkpoint knows under a name with an outbox entry. They may have
// been renamed since. An outbox without a snapshot has no progress, so only its members have its names.
func StoredOutboxes(cp checkpoint.Checkpoint, entries []string) map[uint32]string {
	captured := map[uint32]bool{}
	for _, m := range cp.Members {
		captured[m.OID] = captured[m.OID] || m.Outbox && checkpoint.IsCaptured(m)
	}
	names := map[uint32]string{}
	for name, m := range cp.Members {
		isLater := checkpoint.IsCaptured(m) || names[m.OID] == ""
		if m.Outbox && captured[m.OID] && isLater && glob.Any(entries, name) {
			names[m.OID] = name
		}
	}
	for oid, p := range cp.Tables {
		if glob.Any(entries, p.Table) {
			names[oid] = p.Table
		}
	}
	return names
}
