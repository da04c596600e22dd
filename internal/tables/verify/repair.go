package verify

import (
	"fmt"
	"slices"
	"strings"
)

// repairable returns the number of differences that single records can repair.
func (t *TableReport) repairable() int64 {
	if t.Kind == KindOutbox {
		return t.Missing
	}
	if t.keepsDeleted {
		return t.Missing + t.Differing
	}
	return t.Missing + t.Extra + t.Differing
}

// Repairable returns the tables that the connector should repair. Each other table with differences gets a note with
// the reason. limit is audit.repair-limit, and named means that the operator has named the tables.
func (r *Report) Repairable(limit int64, named bool) (tables []string) {
	for i := range r.Tables {
		t, why := &r.Tables[i], ""
		switch n := t.repairable(); {
		case named && n == 0 && t.expirable > 0: // the audit's floor may show that some of them are new
			tables = append(tables, t.Table)
			continue
		case t.Differences() == t.Undelivered:
			continue
		case n == 0:
			why = "no record can undo these kinds of differences"
		case t.Kind == KindKeyless:
			why = "its rows have no key; read it again with walrelay snapshot"
		case n > limit:
			why = fmt.Sprintf("%d rows are above audit.repair-limit (%d), and may be a wrong configuration; check it, "+
				"and then raise the limit, also for the connector", n, limit)
			if t.Kind != KindOutbox { // all of its events would be sent again
				why += ", or run walrelay snapshot, and then repair what is left"
			}
		case t.Kind == KindOutbox && !named:
			why = "consumers act on events; name the outbox with --table to send the missing ones"
		default:
			tables = append(tables, t.Table)
			continue
		}
		t.noteRepair("not repaired: " + why)
	}
	return tables
}

// noteRepair adds notes about a repair, which stay when the table is compared again; see Report.Sent.
func (t *TableReport) noteRepair(notes ...string) {
	t.Notes, t.repairNotes = append(t.Notes, notes...), append(t.repairNotes, notes...)
}

// WithDuplicates returns the tables that have doubled or disordered records.
func (r *Report) WithDuplicates() (tables []string) {
	for i := range r.Tables {
		if t := &r.Tables[i]; t.Doubled+t.Disordered > 0 {
			tables = append(tables, t.Table)
		}
	}
	return tables
}

// Replace replaces the results of the tables that were compared again.
func (r *Report) Replace(again *Report) {
	for _, now := range again.Tables {
		*r.table(now.Table) = now
	}
	r.Seconds += again.Seconds
	r.sum()
}

// sum sets the totals.
func (r *Report) sum() {
	r.Differences, r.Refused, r.Incomplete = 0, 0, 0
	for i := range r.Tables {
		t := &r.Tables[i]
		if r.Differences += t.Differences(); t.Refused != "" {
			r.Refused++
		} else if t.Incomplete != "" {
			r.Incomplete++
		}
	}
}

func (r *Report) table(name string) *TableReport {
	return &r.Tables[slices.IndexFunc(r.Tables, func(t TableReport) bool { return t.Table == name })]
}

// Repaired is Replace for tables that were compared again after their repair.
func (r *Report) Repaired(again *Report) {
	for i := range again.Tables {
		now := &again.Tables[i]
		if t := r.table(now.Table); now.Refused == "" && t.repairable() > 0 {
			now.Repaired = max(t.repairable()-now.repairable(), 0)
			now.noteRepair(fmt.Sprintf("repaired %d of %d rows, such as %s", now.Repaired, t.repairable(), t.foundKeys()))
		}
		if now.Repaired > 0 && now.Kind == KindOutbox {
			now.noteRepair("repaired events come late, after newer events of their aggregates")
		}
		if now.repairable() > 0 && now.Kind == KindOutbox {
			now.Notes = append(now.Notes, "events that retention or compaction may have removed are never sent again; "+
				"if that does not explain the others, see the connector's log")
		} else if now.repairable() > 0 {
			now.Notes = append(now.Notes, "the connector's log has the reason why the others were not repaired")
		}
	}
	r.Replace(again)
}

func (t *TableReport) foundKeys() string {
	var keys []string
	for _, d := range t.Found {
		if d.Kind == kindMissing || d.Kind == kindExtra || d.Kind == kindDiffering {
			keys = append(keys, d.Kind+" "+d.Key.String())
		}
	}
	return strings.Join(keys, ", ")
}
