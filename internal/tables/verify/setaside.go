package verify

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// returnTimeout is how long a running connector gets, once per run, to notice that a table is no longer set aside.
// It is three of its catalog polls.
const returnTimeout = 15 * time.Second

// refuseSetAside returns a refusal if a published table is set aside and has dropped changes.
func (v *run) refuseSetAside(ctx context.Context, table string) error {
	for deadline := v.began.Add(min(returnTimeout, v.o.Timeout)); ; {
		cp, err := v.checkpoint(ctx)
		if m := cp.Members[table]; err != nil || checkpoint.IsCaptured(m) || !tablestate.Dropped(m) {
			return err
		}
		if stopped, err := v.slot.stopped(ctx, v); err != nil {
			return err
		} else if stopped || time.Now().After(deadline) {
			return tablestate.RefuseDropped(table)
		}
		if err := v.pause(ctx); err != nil {
			return err
		}
	}
}

// noteMarks adds to a table's report why the connector considers its topic stale, and what repairs it.
func (v *run) noteMarks(ctx context.Context, r *TableReport) error {
	cp, err := v.checkpoint(ctx)
	for _, mark := range stale.Warnings(cp.Members[r.Table].Marks) {
		r.Notes = append(r.Notes, stale.Line(r.Table, mark))
	}
	return err
}

// refuseUnpublished returns a refusal for each selected table that is not published, and each that a rename has
// stopped. Call it right after prepare, so that tables do not count that are created during the comparison.
func (v *run) refuseUnpublished(ctx context.Context) (reports []TableReport, err error) {
	cp, err := v.checkpoint(ctx)
	if err != nil {
		return nil, err
	}
	names, err := v.unpublished(ctx, cp)
	for _, name := range names {
		var refusal error = &checkpoint.Refusal{
			What:   name + " is selected, but not published",
			Risk:   "its rows do not reach Kafka",
			Remedy: "run walrelay check for the reason, or exclude it under source.tables; for a new table, verify again",
		}
		switch m, known := cp.Members[name]; {
		case tablestate.Dropped(m):
			refusal = tablestate.RefuseDropped(name)
		case known && checkpoint.IsCaptured(m):
			refusal = &checkpoint.Refusal{
				What:   name + " was captured, but is no longer published",
				Risk:   "its changes do not reach Kafka",
				Remedy: "run walrelay check for the reason",
			}
		}
		reports = append(reports, refusedTable(name, refusal))
	}
	for _, t := range v.lineage.StoppedByRename() {
		p := survey.RenameProblem(t)
		reports = append(reports, refusedTable(t.Table, &checkpoint.Refusal{What: p.Text, Remedy: p.Remedy}))
	}
	return reports, err
}

func refusedTable(name string, refusal error) TableReport {
	return TableReport{Table: name, Kind: KindTable, Refused: refusal.Error(), refusal: advise.Message(refusal)}
}

// unpublished returns the selected tables that are published neither themselves nor through all their partitions. One
// that waits for a decision counts if changes are missing: it has dropped some, or has a partition that was captured.
// Under any other root that is not compared, such a partition counts itself.
func (v *run) unpublished(ctx context.Context, cp checkpoint.Checkpoint) (names []string, err error) {
	tables, err := replication.Tables(ctx, v.conn)
	if err != nil {
		return nil, fmt.Errorf("list the selected tables: %w", err)
	}
	others, err := replication.OtherRelations(ctx, v.conn)
	if err != nil {
		return nil, fmt.Errorf("list the selected tables: %w", err)
	}
	// Also under a root that is not selected, one published partition must not count for the others.
	all := v.o.Publications
	all.Match = func(string, string) bool { return true }
	cover, err := replication.Cover(ctx, v.conn, tables, all)
	if err != nil {
		return nil, fmt.Errorf("list the selected tables: %w", err)
	}
	compared, missed, incomplete := map[string]bool{}, map[string]bool{}, map[string]bool{}
	members, dropped := map[uint32]bool{}, map[uint32]string{}
	for name, m := range cp.Members {
		missed[name], members[m.OID] = tablestate.Dropped(m), true
		if schema, table, _ := strings.Cut(name, "."); missed[name] && v.lineage.Selects(m.OID, schema, table) {
			dropped[m.OID] = name
		}
	}
	for _, t := range v.Tables {
		compared[t.String()] = true
	}
	for _, t := range cover.Missing {
		incomplete[t.String()] = true
	}
	var attached []replication.OtherRelation
	for _, r := range others {
		switch {
		case r.Kind == replication.KindUnlogged:
			tables = append(tables, replication.Table{OID: r.OID, Schema: r.Schema, Name: r.Name})
		case compared[r.String()]:
			compared[r.Root] = compared[r.Root] || !incomplete[r.Root]
		case members[r.OID] && r.Kind == replication.KindPartition:
			missed[r.Root], attached = true, append(attached, r)
		}
	}
	for _, t := range tables {
		selected := v.lineage.Selects(t.OID, t.Schema, t.Name) || glob.Any(v.o.Publications.Outbox, t.String()) ||
			missed[t.String()] && v.lineage.Doubt(t.OID).Why != ""
		if outbox, intended := v.lineage.MissesOutbox(t.OID); outbox != "" && !intended {
			selected = true
		}
		if selected && !compared[t.String()] {
			names = append(names, t.String())
		}
	}
	for _, r := range attached {
		switch {
		case compared[r.Root] || slices.Contains(names, r.Root):
		case v.lineage.Selects(r.OID, r.Schema, r.Name):
			names = append(names, r.String())
		case dropped[r.OID] != "" && !compared[dropped[r.OID]]:
			names = append(names, dropped[r.OID])
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}
