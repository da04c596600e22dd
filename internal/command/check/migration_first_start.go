package check

import (
	"context"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// firstStarter is a Start that remembers dropped and renamed tables and columns, and can also survey without that.
type firstStarter interface {
	FirstTables(ctx context.Context, conn *replication.Conn, f replication.Facts) (survey.Preview, error)
}

// readFirstStart returns the findings of a start without a checkpoint.
func (t *trial) readFirstStart(ctx context.Context) (Report, error) {
	start, remembers := t.o.Start.(firstStarter)
	if !remembers {
		return nil, nil
	}
	p, err := start.FirstTables(ctx, t.conn, t.facts)
	if replication.HasCode(err, replication.CodeQueryCanceled) {
		return nil, err
	}
	var s section
	s.failed(err)
	s.addPreview(p)
	return s.found, nil
}

// compareFirstStarts reports what the migration outdates in the file, as by dropping a hidden column. A connector with
// a checkpoint continues. But CI keeps none, so its check of the next migration would fail.
func (t *trial) compareFirstStarts(before, after Report) {
	if t.found.Count(Problem) > 0 {
		return // a first start would repeat those problems in other words
	}
	status := Warning
	if t.facts.Checkpoint.IsZero() || strings.HasPrefix(t.o.Slot, config.TemporarySlotPrefix) {
		status = Problem
	}
	for _, f := range after {
		if f.Status != Problem || slices.ContainsFunc(before, func(old Finding) bool { return old.Message == f.Message }) {
			continue
		}
		if len(t.o.Router.Columns) > 0 { // the remedy for such an entry may fit only after the migration
			f.Remedy = "for an entry of source.columns, keep the old name and add any new one; list the columns under " +
				"gone too (for a table, all in its entry), so that the file fits before and after the migration; " +
				"for any other cause: " + f.Remedy
		}
		t.add("migration-outdates-file", status,
			"after the migration, this file fails without a checkpoint, as in CI: %s", f.Message).
			Remedy = f.Remedy
	}
}
