package membership

import (
	"context"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// View is the stored proofs at one moment. It is immutable, so any goroutine may poll with it.
type View struct {
	rules  Rules
	proofs tablestate.Proofs
}

// NewView returns the View of a connector that starts from cp.
func NewView(cp checkpoint.Checkpoint, rules Rules) *View {
	return &View{rules, tablestate.ProofsOf(cp)}
}

// Poll compares the catalog with the proofs. It remembers nothing, so it repeats a finding until that is stored.
// tables must list all captured tables, and must not be older than the View.
func (v *View) Poll(ctx context.Context, db Catalog, tables []snapshot.Table) (*Report, error) {
	current, poll, err := v.readProofs(ctx, db, tables)
	if err != nil {
		return nil, err
	}
	indexes, err := db.DeferrableIndexes(ctx)
	if err != nil {
		return nil, err
	}
	r := &Report{view: v, poll: poll, deferrable: deferrableKeys(current, indexes)}
	names, inUse := v.proofs.LatestNames(), make(map[string]bool, len(current))
	for _, table := range slices.Sorted(maps.Keys(current)) {
		base := v.baseOf(table, current[table], names)
		inUse[table], inUse[base] = true, true // a former name leaves when the new one is stored
		f, changed, err := v.compare(ctx, db, table, base, current[table])
		switch {
		case replication.IsLocked(err):
			r.locked = append(r.locked, f)
		case err != nil:
			return nil, err
		case changed:
			r.findings = append(r.findings, f)
		}
	}
	r.findings = append(r.findings, v.departures(inUse)...)
	if len(r.findings) == 0 {
		return r, nil
	}
	walEnd, err := db.WALEnd(ctx)
	for i := range r.findings {
		r.findings[i].walEnd = walEnd
	}
	return r, err
}

// readProofs returns how the tables are published, by schema.table.
func (v *View) readProofs(
	ctx context.Context, db Catalog, tables []snapshot.Table,
) (proofs map[string]checkpoint.Member, poll checkpoint.CatalogPoll, err error) {
	var implied map[uint32][]string
	if v.rules.debezium {
		if implied, err = db.ImpliedKeys(ctx, snapshot.OIDs(tables)); err != nil {
			return nil, poll, err
		}
	}
	members, err := db.Members(ctx, snapshot.OIDs(tables))
	if err != nil {
		return nil, poll, err
	}
	proofs = make(map[string]checkpoint.Member, len(tables))
	for _, t := range tables {
		proof := members.List[t.OID]
		if proof.Entries == nil {
			continue // dropped or unpublished concurrently
		}
		proof.Implied = implied[t.OID]
		proofs[t.String()] = proof.As(t.Outbox, glob.Value(v.rules.keys, t.String()))
	}
	return proofs, members.Poll, nil
}

// baseOf returns the name of the proof that a table is compared with, or "" for a new table.
func (v *View) baseOf(table string, now checkpoint.Member, latestNames map[uint32]string) string {
	own, latest := v.proofs.ByName[table], latestNames[now.OID]
	switch {
	case own == nil:
		return latest
	case own.OID != now.OID, checkpoint.IsCaptured(*own), now.Outbox, latest == "":
		return table
	case checkpoint.IsCaptured(*v.proofs.ByName[latest]):
		// ALTER TABLE a RENAME TO b; INSERT INTO b …: the stream has stored b before this poll, but a has the proof.
		return latest
	}
	return table
}

// compare compares a table with the proof under the name base. changed means that its proof must be stored.
func (v *View) compare(
	ctx context.Context, db Catalog, table, base string, now checkpoint.Member,
) (f finding, changed bool, err error) {
	f = finding{table: table, base: base, member: now, since: v.proofs.LastTrue(base)}
	old := v.proofs.ByName[base]
	if f.member.Rewriter, err = v.findRewriter(ctx, db, old, now); err != nil {
		return f, false, err
	}
	if old == nil || tablestate.IsAwaited(*old, now) {
		return f, true, nil
	}
	if f.difference, f.rewrite, err = v.rules.judge(ctx, db, *old, now, f.since); err != nil {
		return f, false, err
	}
	if d := v.rules.judgeRename(base, table, now); d != replication.DifferenceNone {
		f.difference, f.rewrite = d, 0
	}
	f.oftenHarmless = oftenHarmless(f.difference, *old, now)
	if f.leavesRecords() && old.OID == now.OID {
		f.member.Columns = mergeColumns(old.Columns, now.Columns)
		f.columnCameAndWent = columnCameAndWent(*old, now)
	}
	if checkpoint.HasLeft(*old) {
		f.since = *old.Left
	}
	if len(old.Unlogged) > 0 {
		// The gap began at an unknown time. The horizon still covers its rows, because SET LOGGED rewrites them.
		f.since = checkpoint.CatalogPoll{Horizon: f.since.Horizon}
	}
	if renamed := base != table; renamed || f.difference != replication.DifferenceNone {
		return f, true, nil
	}
	return f, !sameProof(*old, f.member), nil
}

// departures returns a finding for each captured name that is not in use.
func (v *View) departures(inUse map[string]bool) (found []finding) {
	for table, proof := range v.proofs.ByName {
		if checkpoint.HasLeft(*proof) || inUse[table] {
			continue
		}
		f := finding{table: table, base: table, member: *proof}
		f.member.Left = new(v.proofs.LastTrue(table))
		found = append(found, f)
	}
	return found
}

func sameProof(a, b checkpoint.Member) bool {
	switch {
	case a.OID != b.OID, a.Outbox != b.Outbox:
		return false // another table
	case checkpoint.IsCaptured(a) != checkpoint.IsCaptured(b), !slices.Equal(a.Entries, b.Entries):
		return false // published in another way
	case a.File != b.File, !slices.Equal(a.Unlogged, b.Unlogged):
		return false // stored in another way
	case a.Columns != b.Columns, a.Types != b.Types, !slices.Equal(a.Enums, b.Enums):
		return false // other columns
	case a.Constraint != b.Constraint, !slices.Equal(a.Key, b.Key), !slices.Equal(a.Implied, b.Implied):
		return false // another key
	}
	return true
}
