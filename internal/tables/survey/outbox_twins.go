package survey

import (
	"context"
	"slices"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// twinWarnings names the tables that have an outbox's name in another schema, and most of its columns, but no entry.
// That is what a new tenant looks like if the file lists the others one by one.
func (s *Surveyor) twinWarnings(ctx context.Context, v *Result) (warnings []problem.Problem, err error) {
	outboxes := map[string]replication.Table{} // one for each name
	for _, t := range slices.Backward(v.all) {
		if s.isOutbox(t) {
			outboxes[t.Name] = t
		}
	}
	twins := tablesWith(v.all, func(t replication.Table) bool {
		return outboxes[t.Name].OID != 0 && !s.isAccountedFor(v, t)
	})
	if len(twins) == 0 {
		return nil, nil
	}
	oids := oidsOf(twins)
	for _, t := range outboxes {
		oids = append(oids, t.OID)
	}
	columns, err := ReadColumns(ctx, v.in.Conn, oids)
	if err != nil {
		return nil, err
	}
	for _, oid := range oidsOf(twins) {
		t, like := twins[oid], outboxes[twins[oid].Name]
		isShared := func(c Column) bool { return hasColumn(columns[oid], c.Name) }
		lacking := slices.DeleteFunc(slices.Clone(columns[like.OID]), isShared)
		if 2*len(lacking) < len(columns[like.OID]) {
			w := warnAbout("outbox-twin-without-entry", t.String(),
				"%s looks like the outbox %s, but no entry covers it, so its rows are not sent as events", t, like)
			w.Remedy = "under outbox, add an entry for it, or use one pattern for all tenants, such as table: " +
				quoting.YAML("*."+TablePattern(t.Name)) + "; see docs/how-to/tenants-and-shards.md#send-the-events-of-all-tenants"
			warnings = append(warnings, w)
		}
	}
	return warnings, nil
}

// isAccountedFor reports whether a table's events are sent, the file names it, or it has another warning.
func (s *Surveyor) isAccountedFor(v *Result, t replication.Table) bool {
	name := t.String()
	isNamed := slices.ContainsFunc(s.o.Entries, func(e Entry) bool { return e.Path == EntryTables && e.Exact == name })
	isInDoubt := v.withheld[t.OID] && s.lineage.Doubt(t.OID).Why != ""
	return s.lineage.IsOrWasOutbox(t.OID) || s.isOutbox(t) || s.lineage.HasOtherSender(t.OID) || isNamed || isInDoubt
}
