package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/router/lineage"
	"github.com/walrelay/walrelay/snapshot"
)

// columnForecast finds the values that earlier records will lack, as after ADD COLUMN … DEFAULT or RENAME COLUMN.
type columnForecast struct {
	contents  map[uint32]content.Content // by OID, at the last poll
	changes   map[uint32]content.Changes
	onlyAdded map[uint32]bool // stale.WhyValueAdded is the only finding
}

// pollColumns must follow each poll of the forecast.
func (t *trial) pollColumns(ctx context.Context, preview survey.Preview) error {
	f := t.forecast
	layouts, err := content.ReadLayouts(ctx, t.conn, snapshot.OIDs(f.tables))
	if err != nil {
		return err
	}
	tracker, before := lineage.New(f.spec.Lineage(), t.facts.Checkpoint), f.columns.contents
	f.columns = columnForecast{contents: map[uint32]content.Content{}, changes: map[uint32]content.Changes{}}
	for _, table := range f.tables {
		oid := table.OID
		now := content.Table{OID: oid, Layout: layouts[oid]}
		now.Hidden = preview.Columns.WithInherited(oid, table.String(), tracker.Ancestors(oid))
		if f.spec.Router.WithholdSecrets {
			now.Secrets = tracker.Secrets()
		}
		f.columns.contents[oid], f.columns.changes[oid] = before[oid].Next(now, true)
	}
	return nil
}

// reportColumns makes the repair after an added or renamed column one of the forecast's findings.
func (t *trial) reportColumns() {
	f := t.forecast
	f.columns.onlyAdded = map[uint32]bool{}
	for _, table := range f.tables {
		changes := f.columns.changes[table.OID]
		columns := slices.Concat(changes[stale.WhyValueAdded], changes[stale.WhyValueLacking])
		if len(columns) == 0 {
			continue
		}
		delete(f.diffs, table.OID) // it takes such values for unchanged
		at := slices.IndexFunc(f.findings, func(found membership.Finding) bool { return found.OID == table.OID })
		if at >= 0 {
			f.findings[at].MayBeTruncate = false
			continue
		}
		f.columns.onlyAdded[table.OID] = len(changes[stale.WhyValueLacking]) == 0
		f.findings = append(f.findings, membership.Finding{
			Table: table.String(), OID: table.OID, FormerOID: table.OID, InDoubt: true,
			Why: stale.Subject(fmt.Sprintf("%s (%s)", stale.WhyValueLacking, list(columns))),
		})
	}
}
