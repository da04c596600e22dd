package scaffold

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// excludeOutboxes keeps the outboxes out of the tables, unless the file sends their events or names them.
func (d *Draft) excludeOutboxes() {
	var unsent []string
	chosen := config.Globs(d.Tables)
	for _, t := range d.tables {
		byPattern := chosen.Capture(t.Schema, t.Name) && !chosen.Explicit(t.Schema, t.Name)
		if byPattern && slices.Contains(d.eventTables, t.String()) && !glob.Any(d.Outbox, t.String()) {
			unsent = append(unsent, t.String())
		}
	}
	var patterns []string
	for _, g := range d.withPatterns(unsent) {
		if g.isPattern {
			patterns = append(patterns, g.name)
		} else {
			patterns = append(patterns, survey.TablePattern(g.name))
		}
	}
	d.exclude(patterns, "outboxes that this file does not send")
	if d.job == ForTables || d.job == ForWarehouse {
		d.exclude(d.Outbox, "outboxes, whose events need a file of init --for events")
		d.Outbox = nil
	}
}

// isTemplate reports whether pg_partman has made a table as the template for the partitions of another. The extension
// can be in any schema.
func (d *Draft) isTemplate(table string) bool {
	if !strings.Contains(table, ".template_") {
		return false
	}
	return strings.HasPrefix(table, "partman.template_") || slices.ContainsFunc(d.tables, func(parent *Table) bool {
		return strings.HasSuffix(table, fmt.Sprintf(".%.63s", "template_"+parent.Schema+"_"+parent.Name))
	})
}

// excludeUnlogged excludes the unlogged tables that a pattern selects. If the user has named one, check reports it.
func (d *Draft) excludeUnlogged(ctx context.Context, conn *replication.Conn) error {
	others, err := replication.OtherRelations(ctx, conn)
	if err != nil {
		return err
	}
	var patterns []string
	chosen := config.Globs(d.Tables)
	for _, r := range others {
		if r.Kind == replication.KindUnlogged && chosen.Capture(r.Schema, r.Name) && !chosen.Explicit(r.Schema, r.Name) {
			patterns = append(patterns, survey.TablePattern(r.String()))
		}
	}
	d.exclude(patterns, "unlogged tables, whose changes are not in the WAL")
	return nil
}

func (d *Draft) exclude(patterns []string, what string) {
	for _, pattern := range patterns {
		d.Tables = append(d.Tables, "!"+pattern)
	}
	if len(patterns) > 0 {
		d.notes = append(d.notes, "source.tables excludes "+what+": "+wording.List(patterns, 8))
	}
}
