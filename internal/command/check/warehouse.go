package check

import (
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// checkWarehouse reports what keeps the newest record of each key from being its row, and identities that only harm.
func (d *database) checkWarehouse() {
	o, p := d.o.Survey.Router, d.preview
	if !survey.FeedsWarehouse(o) {
		return
	}
	var partial []string
	for _, t := range p.Tables {
		if p.Keyless[t.OID] && t.Updatable {
			status := Problem
			if _, captured := d.facts.Checkpoint.Members[t.String()]; captured {
				status = Warning
			}
			d.addAbout("warehouse-table-keyless", t.String(), status,
				"table %s has no key, and %s", t, survey.WarehouseNeedsKey).
				Remedy = survey.WarehouseKeyRemedy + "; or exclude it under source.tables"
		}
		mayBeFull := t.Identity == replication.IdentityDefault && t.Updatable && p.Trial.NotFull(t.OID) == ""
		if p.OmitsLargeValues[t.OID] && mayBeFull && !d.o.isOutbox(t.String()) {
			partial = append(partial, t.String())
		}
	}
	if p.FullEverywhere {
		d.add("identity-full-everywhere", Warning,
			`source.replica-identity has "*.*": full, so deleted rows stay in Kafka, and a new generated `+
				"column can make updates fail").Remedy = `write "*.*": default instead, restart, run the script of ` +
			"check --fix=sql, and remove the entry; first see docs/consumers.md#keep-a-copy-in-a-warehouse"
	} else if len(partial) > 0 && !o.WholeRows {
		d.add("warehouse-gets-placeholders", Warning,
			"without topics.compact-after, a failed lookup leaves a placeholder for a large value in the "+
				"warehouse: %s", list(partial)).Remedy = "set it, or write full for these tables under source.replica-identity"
	}
}
