package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/detect/content"
	"github.com/walrelay/walrelay/internal/detect/membership"
	"github.com/walrelay/walrelay/internal/routing/lineage"
	"github.com/walrelay/walrelay/internal/survey"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// columnForecast finds the values that earlier records will lack, as after ADD COLUMN … DEFAULT or RENAME COLUMN.
type columnForecast struct {
	contents map[uint32]content.Content // by OID, at the last poll
	lacking  map[uint32][]string
}

// pollColumns must follow each poll of the forecast.
func (t *trial) pollColumns(ctx context.Context, preview survey.Preview) error {
	f := t.forecast
	layouts, err := content.ReadLayouts(ctx, t.conn, plan.OIDs(f.tables))
	if err != nil {
		return err
	}
	tracker, before := lineage.New(f.spec.Lineage(), t.facts.Checkpoint), f.columns.contents
	f.columns = columnForecast{contents: map[uint32]content.Content{}, lacking: map[uint32][]string{}}
	for _, table := range f.tables {
		oid := table.OID
		now := content.Table{OID: oid, Layout: layouts[oid]}
		now.Hidden = preview.Columns.WithInherited(oid, table.String(), tracker.Ancestors(oid))
		if f.spec.Router.Extras.WithholdSecrets {
			now.Secrets = tracker.Secrets()
		}
		next, changes := before[oid].Next(now, true)
		f.columns.contents[oid], f.columns.lacking[oid] = next, changes[stale.WhyValueLacking]
	}
	return nil
}

// reportColumns applies snapshot.old-records. A repair becomes one of the forecast's findings.
func (t *trial) reportColumns() {
	f := t.forecast
	for _, table := range f.tables {
		columns := f.columns.lacking[table.OID]
		if len(columns) == 0 {
			continue
		}
		if !f.spec.Router.Extras.RepairOldRecords {
			t.add(Warning, "earlier records of %s will lack the values of %s, until their rows are sent again",
				table, list(columns)).Remedy = "if consumers need them, first set snapshot.old-records: repair"
			continue
		}
		delete(f.diffs, table.OID) // it takes such values for unchanged
		at := slices.IndexFunc(f.findings, func(found membership.Finding) bool { return found.OID == table.OID })
		if at >= 0 {
			f.findings[at].MayBeTruncate = false
			continue
		}
		f.findings = append(f.findings, membership.Finding{
			Table: table.String(), OID: table.OID, FormerOID: table.OID, InDoubt: true,
			Why: stale.Subject(fmt.Sprintf("%s (%s)", stale.WhyValueLacking, list(columns))),
		})
	}
}
