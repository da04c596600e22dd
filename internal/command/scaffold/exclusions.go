package scaffold

import (
	"context"

	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/survey"
	"github.com/walrelay/walrelay/replication"
)

// excludeOutboxes keeps the outboxes out of a file for tables. Their events belong to another connector.
func (d *Draft) excludeOutboxes() {
	if d.job == ForTables || d.job == ForWarehouse {
		d.exclude(d.Outbox, "outboxes, whose events need a file of init --for events")
		d.Outbox = nil
	}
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
