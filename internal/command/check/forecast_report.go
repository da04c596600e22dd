package check

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/internal/tables/repair"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// reportForecast adds what the connector will read and send. It follows the rollback, because it asks Kafka.
func (t *trial) reportForecast(ctx context.Context, k *cluster) {
	t.reportColumns()
	f := t.forecast
	var err error
	if f.topics, err = t.measureTopics(ctx, k); err != nil {
		t.add("migration-topics-not-measured", Warning, "cannot measure the topics of the migrated tables: %v", err)
	}
	for _, found := range f.findings {
		f.added = slices.DeleteFunc(f.added, func(name string) bool { return name == found.Table })
		if !found.MayBeTruncate || !t.truncated[found.OID] {
			status, text := t.workFor(found).describe()
			t.add("migration-causes-repair", status, "table %s %s; the cause: %s", found.Table, text, found.Why)
		}
	}
	for _, c := range f.changes {
		read, lost, suspects := c.Findings(t.truncated[c.Root])
		t.reportAttached(f.table(c.Root), read)
		t.reportRemoved(f.table(c.Root), lost, suspects)
	}
	for _, name := range f.added {
		if rows := f.sizes[name].rows; rows > 0 {
			t.add("migration-causes-first-read", OK,
				"table %s will be read for the first time, which sends about %d rows", name, rows)
		}
	}
	for _, table := range f.tables {
		if n := f.sizes[table.String()].written; n > 0 && !slices.Contains(f.added, table.String()) {
			t.add("migration-writes-rows", OK, "the migration writes to %s, so up to %d changes are streamed", table, n)
		}
	}
}

func (t *trial) reportAttached(table snapshot.Table, names []string) {
	switch {
	case len(names) == 0:
	case tablestate.Decide(tablestate.OriginAttached, t.newWork(table).facts).Reads():
		t.add("migration-partitions-read", OK, "table %s gets partitions whose rows will be read, which sends %s: %s",
			table, aboutRows(sumRows(t.forecast.sizes, names)), list(names))
	default:
		t.add("migration-partitions-not-sent", Warning,
			"table %s gets partitions whose rows will not be sent: %s", table, list(names))
	}
}

// reportRemoved applies source.dropped-partitions. The connector needs a comparison to be sure of the suspects.
func (t *trial) reportRemoved(table snapshot.Table, lost, suspects []string) {
	var kept, names []string
	setting := partitions.Setting(t.o.DroppedPartitions, table, t.forecast.spec.Router.Skip)
	switch setting {
	case partitions.Keep:
		kept = slices.Concat(lost, suspects)
	case partitions.Delete:
		names = slices.Concat(lost, suspects)
	default:
		kept, names = lost, suspects
	}
	if len(kept) > 0 {
		t.add("migration-partitions-kept", OK,
			"table %s loses rows that its topic is set to keep, those of %s", table, list(kept))
	}
	state, err := tablestate.ParseAuditState(t.facts.Checkpoint.Members[table.String()].Audit)
	hasKeptRows := len(kept) > 0 || err != nil || !state.Kept.IsZero()
	switch w := t.newWork(table); {
	case len(names) == 0:
	case w.facts.Keyed && hasKeptRows:
		t.add("migration-partitions-stay", Warning, "table %s loses rows that will stay in its topic, those of %s; "+
			"their deletes will wait for approval, because the topic keeps other rows on purpose", table, list(names))
	case w.facts.Keyed:
		w.cause = tablestate.CausePartition
		if gone := sumRows(t.forecast.formerSizes, names); w.rows+gone > 0 {
			w.diff = &rowDiff{rows: w.rows, gone: max(gone, 1)}
		}
		_, text := w.describe()
		t.add("migration-partitions-deleted", Warning,
			"table %s %s; the cause: it loses the rows of %s", table, text, list(names))
	case len(suspects) > 0 && w.facts.Compares:
		t.add("migration-partitions-stay", Warning, "table %s loses rows that will stay in its topic, those of %s; it %s%s",
			table, list(names), w.comparison(), w.approval())
	default:
		t.add("migration-partitions-stay", Warning,
			"table %s loses rows that will stay in its topic, those of %s", table, list(names))
	}
}

// newWork returns what the connector will decide by. It assumes that no other connector writes to a topic that is not
// declared as shared.
func (t *trial) newWork(table snapshot.Table) work {
	spec, name := t.forecast.spec, table.String()
	member := t.facts.Checkpoint.Members[name]
	w := work{rows: t.forecast.sizes[name].rows, repair: repair.Forecast{
		Table: table, Marks: member.Marks, Members: t.forecast.members.Members, Records: spec.Router,
		Topic: t.migrated.TableTopic, TypedKeys: t.forecast.members.TypedKeys(),
		FormerKeyTypes: len(member.FormerKeyTypes) > 0,
	}}
	w.facts = tablestate.Facts{
		Wanted: spec.Snapshot.ReadsTable(table.Schema, table.Name), Compares: membership.CanCompare(spec.Router),
		Keyed: table.Key != nil, KeepsRows: tablestate.KeepsRows(spec.Router.Skip), Partial: !table.Whole,
	}
	// It asks nobody, so it cannot fail.
	w.facts.MayTruncate, _ = spec.Router.MayTruncate("", table.Schema, table.Name, w.facts.Keyed)
	last := t.facts.Checkpoint.Tables[table.OID]
	_, w.facts.AboveLimit = tablestate.AboveLimit(max(table.Estimate, w.rows), last, spec.Snapshot.RereadLimit)
	unread := last.Table != "" && last.State != checkpoint.TableDone
	pending := slices.ContainsFunc(t.forecast.pending, func(f membership.Finding) bool { return f.Table == name })
	w.unsettled = unread || pending || len(stale.Warnings(member.Marks)) > 0
	if measured, known := t.forecast.topics[name]; known {
		w.topic = &measured
	}
	return w
}

// workFor is newWork for a change in the catalog.
func (t *trial) workFor(f membership.Finding) work {
	w := t.newWork(t.forecast.table(f.OID))
	w.cause, w.why = string(tablestate.CauseOf(f.Why)), f.Why
	if f.InDoubt {
		w.origin = tablestate.OriginDoubted
	}
	keepsPartitions := t.facts.Checkpoint.Trees[f.OID] != nil &&
		glob.Value(t.o.DroppedPartitions, f.Table) != partitions.Delete
	w.unsettled = w.unsettled || differsUnwarned(t.facts.Checkpoint.Members[f.Table], keepsPartitions)
	w.repair.FormerKeyTypes = w.repair.FormerKeyTypes || f.OtherKeys
	if t.forecast.columns.onlyAdded[f.OID] {
		w.why = stale.WhyValueAdded
	}
	if d, known := t.forecast.diffs[f.OID]; known {
		w.diff, w.rows = &d, d.rows
	}
	return w
}

// differsUnwarned reports whether the audit has found differences, or a warning was dismissed. The next comparison
// sends those rows too, whatever its cause. Kept partitions leave the same trace as a dismissal, and cause no record.
func differsUnwarned(m checkpoint.Member, keepsPartitions bool) bool {
	state, err := tablestate.ParseAuditState(m.Audit)
	dismissed := !state.Kept.IsZero() && !keepsPartitions
	return err != nil || dismissed || len(state.Differences) > 0
}
