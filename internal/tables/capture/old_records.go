package capture

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// oldRecords stores what each table's records contain, and marks the table if its earlier records stop matching. Both
// enter the same checkpoint. content/DESIGN.md has the rule.
type oldRecords struct {
	parts
	layouts map[uint32]content.Layout        // of the last catalog poll that has read them
	stored  map[string]storedLayout          // by this session, by schema.table
	checked map[uint32]*replication.Relation // by checkNames
	starts  map[string]fold.Offsets          // see listStarts
}

type storedLayout struct {
	oid    uint32
	layout content.Layout
	topic  content.CleanupState
}

// update must precede roster.recordTopics. layouts is nil if the catalog is unchanged.
func (r *oldRecords) update(layouts map[uint32]content.Layout) {
	if layouts != nil {
		r.layouts = layouts
		maps.DeleteFunc(r.checked, func(oid uint32, _ *replication.Relation) bool { return layouts[oid].Columns == nil })
	}
	before := r.stored
	r.stored = make(map[string]storedLayout, len(before))
	for _, t := range r.schedule.Published {
		name := t.String()
		layout, found := r.layouts[t.OID]
		member := r.members.Member(name)
		if !found || t.Outbox || member.OID != t.OID {
			continue
		}
		sameSession, topic := before[name].oid == t.OID, r.topicState(t)
		if !sameSession || !layout.Equal(before[name].layout) || topic != before[name].topic {
			r.takeFormerContent(t)
			r.store(t, r.members.Member(name), sameSession)
		}
		r.stored[name] = storedLayout{t.OID, layout, topic}
	}
}

func (r *oldRecords) store(t snapshot.Table, member checkpoint.Member, sameSession bool) {
	was, err := content.Parse(member.Content)
	if err != nil {
		r.o.Logger.Warn().Err(err).Stringer("table", t).Str("hint", snapshot.VerifyCommand(t)).
			Msg("cannot tell whether the table's earlier records match new ones")
	}
	next, changes := was.Next(r.describe(t, member), sameSession)
	topic := r.o.Topic(t.Schema, t.Name)
	if isOtherTopic(member.Topic, topic) {
		r.members.ClearStale(t.String(), stale.OldRecords)
		was.Cleanup, changes = content.Cleanup{}, nil
	}
	if !sameSession && r.compactedInSet1(t, was.Cleanup) {
		r.members.MarkDue(t, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyLookupsMissed})
	}
	next.Cleanup = r.nextCleanup(t, was.Cleanup)
	r.members.SetContent(t.String(), next.String())
	hasRecords := r.o.Planner.Checkpoint.Partitions[topic.Name] > 0
	_, otherKeys := changes[stale.WhyKeySettings]
	_, otherFormat := changes[stale.WhyFormat]
	mayRepair := r.schedule.Wanted(t) && !otherKeys && !otherFormat // a repair would end their warnings too
	for _, why := range slices.Sorted(maps.Keys(changes)) {
		if hasRecords || why.LacksValue() { // the stream may still bring rows from before the DDL
			r.mark(t, why, changes[why], mayRepair)
		}
	}
}

// takeFormerContent moves the content to the new name of a table that keeps its topic.
func (r *oldRecords) takeFormerContent(t snapshot.Table) {
	for _, former := range r.members.OtherNames(t.String(), t.OID) {
		schema, name, _ := strings.Cut(former, ".")
		if r.o.Topic(schema, name).Name == r.o.Topic(t.Schema, t.Name).Name {
			r.members.SetContent(t.String(), cmp.Or(r.members.Member(t.String()).Content, r.members.Member(former).Content))
			r.members.SetContent(former, "")
		}
	}
}

func isOtherTopic(was, now checkpoint.Topic) bool {
	return was.Name != "" && kafka.IsOther(was, now)
}

func (r *oldRecords) describe(t snapshot.Table, member checkpoint.Member) content.Table {
	table := content.Table{
		OID: t.OID, Layout: r.layouts[t.OID], Key: slices.Concat(member.Key, member.Implied), Settings: r.o.Settings,
	}
	table.Streamed = slices.Collect(maps.Keys(r.o.Planner.Checkpoint.Members[t.String()].UnpolledColumns))
	var above []uint32
	if l := r.o.Lineage; l != nil {
		above = l.Ancestors(t.OID)
		if r.settings.WithholdSecrets {
			table.Secrets = l.Secrets()
		}
	}
	table.Hidden = r.o.Hidden.Columns.WithInherited(t.OID, t.String(), above)
	return table
}

func (r *oldRecords) mark(t snapshot.Table, why stale.Subject, columns []string, mayRepair bool) {
	switch {
	case why == stale.WhyKeySettings: // the deletes of a repair would send the former keys once more, in clear
		r.warn(t, why, columns, stale.NewTopic)
	case why == stale.WhyFormat: // a new consumer would still meet the former one first
		r.warn(t, why, columns, stale.NewTopicOrReplace)
	case !mayRepair:
		r.warn(t, why, columns, stale.Resend)
	case why == stale.WhyColumnExcluded:
		r.members.MarkDue(t, tablestate.Need{Cause: tablestate.CauseRewrite, Why: why})
	default:
		r.members.MarkDue(t, tablestate.Need{Cause: stale.InDoubt, Why: why})
	}
}

func (r *oldRecords) warn(t snapshot.Table, why stale.Subject, columns []string, remedy stale.Remedy) {
	const shownColumns = 5
	text := why.String()
	if len(columns) > 0 && why != stale.WhyColumnExcluded { // an excluded column is never named
		text += " (" + wording.List(columns, shownColumns) + ")"
	}
	mark := stale.Mark{Kind: stale.OldRecords, Subject: why, Remedy: remedy}
	r.members.MarkStale(t.String(), t.OID, mark, fmt.Sprintf("in the topic of %s, %s", t, text))
	r.o.Logger.Warn().Stringer("table", t).Str("why", text).Str("hint", mark.Hint(t.String())).Msg(logmsg.OldRecords)
}

// WithAddedValues completes describe with the values of added columns. The catalog has a value until the table is
// rewritten, and the checkpoint has it from the first poll on.
func (g *Coordinator) WithAddedValues(ctx context.Context, describe router.DescribeColumns) router.DescribeColumns {
	if !g.settings.AddedValues {
		return describe
	}
	return func(c *replication.Change) ([]replication.ColumnDescription, error) {
		described, err := describe(c) // it waits until the DDL is visible
		if err != nil {
			return nil, err
		}
		values, err := g.old.addedValues(ctx, c.Relation)
		for i, column := range c.Relation.Columns {
			if value, found := values[column.Name]; found {
				described[i].Added = &value
			}
		}
		return described, err
	}
}

func (r *oldRecords) addedValues(ctx context.Context, rel *replication.Relation) (map[string]string, error) {
	stored, err := content.Parse(r.members.Member(rel.Schema + "." + rel.Name).Content)
	if err != nil {
		return nil, err
	}
	layout, err := r.currentLayout(ctx, rel.OID)
	values := stored.AddedValues(rel)
	for _, column := range layout.Columns {
		if column.HasValue {
			values[column.Name] = column.Value
		}
	}
	return values, err
}

func (r *oldRecords) currentLayout(ctx context.Context, oid uint32) (content.Layout, error) {
	ctx, cancel := queryContext(ctx)
	defer cancel()
	layouts, err := r.o.Planner.catalog(r.o.Planner.Conn).Layouts(ctx, []uint32{oid})
	return layouts[oid], err
}
