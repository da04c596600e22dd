package survey

import (
	"context"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
)

// isUndecided reports whether a table is set aside until the configuration decides about it. A renamed excluded table
// just stays excluded, unless consumers expect rows under its new name.
func (s *Surveyor) isUndecided(v *Result, t replication.Table) bool {
	why := s.lineage.Doubt(t.OID).Why
	if why == lineage.WasExcluded {
		return s.everCaptured(v.in.Checkpoint, t.String())
	}
	return why != "" && !s.lineage.HoldsEvents(t.OID)
}

// checkDecided finds tables that may hold what the configuration protects in another table, or under another name.
func (s *Surveyor) checkDecided(_ context.Context, v *Result) (found []SetAside, err error) {
	for _, t := range v.Selected {
		if d := s.lineage.Doubt(t.OID); d.Why != "" {
			remedy := decisions(t.String(), d)
			// Naming the table under source.tables would not satisfy checkRows.
			if entry := v.filteredAs[t.String()]; d.Why == lineage.LikeFiltered && entry != "" && s.filterOf(t) == "" {
				remedy = s.filterRemedy(t.String(), entry)
			}
			found = append(found, SetAside{
				oid: t.OID, Table: t.String(), Reason: "it " + describeDoubt(d), Remedy: remedy,
				noExclusion: true, mistake: d.Why == lineage.LostEntry && s.isCurrent(v, t.OID, t.String()),
				unpublish: d.Why == lineage.LikeFiltered, // or the WAL would get rows under too weak a filter
			})
		}
	}
	return found, nil
}

// doubtWarnings names the renamed tables that stay excluded, and the captured ones that look like copies.
func (s *Surveyor) doubtWarnings(v *Result) (warnings []problem.Problem) {
	for _, t := range v.all {
		if d := s.lineage.Doubt(t.OID); d.Why != "" && v.withheld[t.OID] {
			warnings = append(warnings, warnAbout("doubtful-table-withheld",
				t.String(), "%s is not captured, because it %s; %s",
				t, describeDoubt(d), decisions(t.String(), d)))
		} else if d := s.lineage.Alike(t.OID); d.Why != "" {
			warnings = append(warnings, warnAbout("doubtful-table-unprotected",
				t.String(), "%s is sent unprotected, although it %s; %s",
				t, describeDoubt(d), decisions(t.String(), d)))
		} else if sender := s.lineage.OtherSender(t.OID); sender != "" {
			d := checkpoint.Doubt{Why: lineage.OthersOutbox, Of: sender}
			warnings = append(warnings, warnAbout("doubtful-outbox-sent-as-table",
				t.String(), "%s is sent as a table, although it %s; %s",
				t, describeDoubt(d), decisions(t.String(), d)))
		}
	}
	return warnings
}

func describeDoubt(d checkpoint.Doubt) string {
	const like = "looks like a copy or a partition of "
	switch d.Why {
	case lineage.WasExcluded:
		return "was excluded as " + d.Of
	case lineage.WasOutbox:
		return "was the outbox " + d.Of
	case lineage.LikeOutbox:
		return "looks like a copy of the outbox " + d.Of
	case lineage.OthersOutbox:
		return "is an outbox of connector " + d.Of
	case lineage.LostEntry:
		return "was protected as " + d.Of + ", and that entry is gone or hides less"
	case lineage.LikeExcluded:
		return like + d.Of + ", whose rows are not sent as they are"
	case lineage.LikeFiltered:
		return like + d.Of + ", which has a row filter"
	case lineage.SharesTopic:
		return "has the topic of " + d.Of + ", which has hidden columns or a row filter"
	}
	return like + d.Of + ", which has hidden columns"
}

// decisions returns the lines of the configuration that answer a doubt.
func decisions(table string, d checkpoint.Doubt) string {
	text := fmt.Sprintf("to send it as it is, add %s to the patterns of source.tables; to leave it out, add %s",
		quoting.YAML(quoting.Glob(table)), quoting.Exclusion(table))
	switch columns := lineage.SplitNames(d.Columns); {
	case len(columns) > 0:
		for i, column := range columns {
			columns[i] = quoting.YAML(column)
		}
		return fmt.Sprintf("%s; to hide the columns, add %s: {exclude: [%s]} to source.columns",
			text, quoting.YAMLKey(table), strings.Join(columns, ", "))
	case d.Why == lineage.OthersOutbox:
		return text
	case d.Why == lineage.WasOutbox, d.Why == lineage.LikeOutbox:
		return text + "; to send its rows as events, give it an outbox entry"
	case d.Why != lineage.WasExcluded && d.Why != lineage.LikeExcluded:
		return text + "; or give it an entry like that of " + d.Of
	}
	return text
}
