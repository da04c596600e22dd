package survey

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/router/schema"
)

// check returns the tables in v.Selected that cannot be captured.
type check func(ctx context.Context, v *Result) ([]SetAside, error)

// checks returns the checks in order. A table is reported with the first reason found.
func (s *Surveyor) checks() []check {
	if s.o.Existing {
		return []check{
			s.checkKind, s.checkOutboxRoot, s.checkOutboxChildren, s.checkDecided, s.checkCovered,
			mistakes(s.checkExcludedPartitions), mistakes(s.checkFollowers), s.checkSecrets,
			mistakes(s.checkConfigured), s.checkFirstOfPattern, s.checkKeySent, s.checkLeaves,
			s.checkSelect, mistakes(s.checkSnapshotRows), s.checkTopics,
		}
	}
	return []check{
		s.checkKind, s.checkOutboxRoot, s.checkOutboxChildren, s.checkDecided, s.checkIdentity, s.checkRows, s.checkOwner,
		mistakes(s.checkExcludedPartitions), mistakes(s.checkFollowers), s.checkSecrets,
		mistakes(s.checkConfigured), s.checkFirstOfPattern, s.checkKeySent, s.checkLeaves,
		s.checkSelect, mistakes(s.checkSnapshotRows), s.checkTopics,
	}
}

// checkKind finds relations that can never be published: unlogged tables, and other kinds that the configuration names
// explicitly.
func (s *Surveyor) checkKind(_ context.Context, v *Result) (found []SetAside, err error) {
	for _, r := range v.others {
		// ALTER EXTENSION … ADD TABLE must not end a capture in silence.
		adopted := r.Kind == replication.KindExtension && s.everCaptured(v.in.Checkpoint, r.String())
		expected := adopted || r.Kind == replication.KindUnlogged || s.namesToCapture(r.String())
		if !expected || !s.selects(r.Schema, r.Name) {
			continue
		}
		if r.Kind == replication.KindPartition && s.o.Existing {
			continue // it may be published under its own name
		}
		// To exclude a partition by its name would set its root aside; see checkExcludedPartitions.
		a := SetAside{oid: r.OID, Table: r.String(), noExclusion: r.Root != ""}
		switch r.Kind {
		case replication.KindUnlogged:
			a.Reason = "it is unlogged, so its changes are not in the WAL"
			a.Remedy = alterTable(r.Schema, r.Name, "SET LOGGED").SQL // not for a script: it rewrites the table
		case replication.KindPartition:
			a.Reason = "it is a partition, whose rows are captured through its root"
			a.Remedy = fmt.Sprintf("name %s instead", r.Root)
		case replication.KindExtension:
			a.Reason = "it belongs to an extension"
		default:
			a.Reason = fmt.Sprintf("it is a %s, which logical replication does not publish", relationWords[r.Kind])
		}
		if a.Remedy == "" {
			a.Remedy, a.noExclusion = exclusion(a.Table), true
		}
		found = append(found, a)
	}
	return found, nil
}

var relationWords = map[replication.RelationKind]string{
	replication.KindTemporary: "temporary table",
	replication.KindForeign:   "foreign table",
	replication.KindView:      "view",
}

// checkOwner finds tables that the role may not add to a publication.
func (s *Surveyor) checkOwner(_ context.Context, v *Result) (found []SetAside, err error) {
	o := &s.o.Publications
	role := v.in.Role
	for _, t := range v.Selected {
		publication := s.publicationOf(t)
		// Either publication sends an outbox's events.
		inEither := slices.Contains(t.Publications, o.Publication) ||
			slices.Contains(t.Publications, o.Publication+replication.InsertSuffix)
		if inEither && s.isOutbox(t) {
			continue
		}
		if slices.Contains(t.Publications, publication) {
			continue
		}
		hasRun := v.in.Streaming || !v.in.Checkpoint.IsZero()
		if slices.Contains(v.foreignPublications, publication) && hasRun {
			found = append(found, SetAside{
				oid: t.OID, Table: t.String(),
				Reason: fmt.Sprintf("role %s may not add it to publication %s, which another role owns",
					role, publication),
			}.fixedBy(unlocked("ALTER PUBLICATION %s OWNER TO %s",
				replication.SQLName(publication), replication.SQLName(v.in.Owner))))
			continue
		}
		if t.Owned || t.Publisher != "" {
			continue
		}
		// checkRows reports a table that has another filter, or lacks the one that its rows had.
		filtered := s.filterOf(t) != ""
		if filtered && !v.hasColumnList[listing{t.OID, publication}] {
			continue
		}
		if !filtered && v.filteredAs[t.String()] != "" && !s.isOutbox(t) {
			continue
		}
		narrowed := v.lists(publication, t)        // as after a filter was removed from the file; its changes are in the WAL
		staysUp := s.isOutbox(t) && s.o.EventsWait // the events that are published are still sent
		a := SetAside{
			oid: t.OID, Table: t.String(), mistake: narrowed && !staysUp, unpublish: narrowed,
			Reason: fmt.Sprintf("it belongs to role %s, so a superuser must add it to the publication for role %s",
				t.Owner, role),
		}
		if narrowed && staysUp {
			a.narrowed, a.Reason = true, "it is published with a row filter or column list, which a superuser must remove"
		}
		found = append(found, a.fixedBy(s.publishForeign(v, t)...))
	}
	return found, nil
}

// publishForeign returns the statements with which a superuser lets the role capture a table of another owner.
func (s *Surveyor) publishForeign(v *Result, t replication.Table) []Statement {
	fix, publication, filter := grantSelect(t, v.in.Grantee), s.publicationOf(t), s.filterOf(t)
	table := replication.SQLName(t.Schema, t.Name)
	if v.lists(publication, t) { // with another row filter, or a column list
		fix = append(fix, dropTable(publication, "ONLY "+table))
	}
	add := addTable(publication, "ONLY "+table)
	add.Table, add.TableAt = table, len(add.SQL)-len(table)
	if strings.Contains(filter, "--") { // a newline ends the comment
		add.SQL += " WHERE (" + filter + "\n)"
	} else if filter != "" {
		add.SQL += " WHERE (" + filter + ")"
	}
	return append(fix, add)
}

// checkCovered finds tables that an existing publication does not publish.
func (s *Surveyor) checkCovered(ctx context.Context, v *Result) (found []SetAside, err error) {
	o := s.o.Publications
	cover, err := replication.Cover(ctx, v.in.Conn, v.Selected, o)
	if checkpoint.IsRefusal(err) && !v.in.Streaming {
		return nil, nil // the publication is missing; replication.VerifyStart refuses that
	}
	for _, t := range cover.Missing {
		a := SetAside{
			oid: t.OID, Table: t.String(),
			Reason: fmt.Sprintf("configured but not published by publication %s", o.Publication),
		}.fixedBy(addTable(o.Publication, replication.SQLName(t.Schema, t.Name)))
		needsIdentity := cover.Publication.Update || cover.Publication.Delete
		if !t.Updatable && needsIdentity {
			a = a.withoutSQL("UPDATE and DELETE on it would fail once it is published",
				"give it a replica identity first, and then add it to the publication")
		}
		if cover.Publication.AllTables && replication.ServerMajor(v.in.Conn.PgConn()) >= 19 {
			a.Remedy = "remove it from the publication's EXCEPT clause, or " + exclusion(a.Table)
			a.fix, a.noExclusion = nil, true
		}
		if m := cover.Manager.Connector; m != "" { // that connector would remove the table again
			a.Reason += fmt.Sprintf(", which connector %q manages", m)
			a.Remedy = fmt.Sprintf("add it to source.tables of connector %q, "+
				"or set source.publication-mode: existing for that connector too", m)
			a.fix, a.noExclusion = nil, true
		}
		found = append(found, a)
	}
	return found, err
}

// checkConfigured finds tables whose columns do not match source.keys or source.columns. For an outbox table, a
// mismatch refuses the start instead; see verifyOutboxes.
//
// source.columns was bound by an earlier query. So a mismatch counts only if no DDL has changed its tables since.
func (s *Surveyor) checkConfigured(ctx context.Context, v *Result) ([]SetAside, error) {
	for {
		misnamed, err := s.findMisnamed(ctx, v)
		if err != nil {
			return nil, err
		}
		found, err := s.findMismatches(ctx, v, slices.Concat(v.secretKeys, misnamed))
		if found = append(found, misnamed...); err != nil || len(found) == 0 {
			return nil, err
		}
		before := v.Columns.Bound
		if err := s.bindColumns(ctx, v); err != nil || reflect.DeepEqual(before, v.Columns.Bound) {
			return found, err
		}
	}
}

func (s *Surveyor) findMismatches(ctx context.Context, v *Result, skip []SetAside) (found []SetAside, err error) {
	byOID := tablesWith(without(slices.Clone(v.Selected), skip), func(t replication.Table) bool {
		_, keyed := glob.Lookup(s.o.Router.Keys, t.String())
		_, hidden := v.Columns.Options[t.String()]
		configured := keyed || hidden || s.o.Router.Encoding.Key == schema.String
		return configured && !s.isOutbox(t)
	})
	if len(byOID) == 0 {
		return nil, nil
	}
	described, err := replication.Describe(ctx, v.in.Conn, oidsOf(byOID))
	if err != nil {
		return nil, err
	}
	trial, err := s.trialRouter(ctx, v)
	if err != nil {
		return nil, err
	}
	for _, oid := range oidsOf(byOID) {
		rel := described[oid]
		if rel == nil {
			continue // dropped concurrently
		}
		if _, err = trial.Check(rel, !byOID[oid].Updatable); err == nil {
			continue
		}
		// Only a failure without the other tables counts, because checkTopics handles shared topics.
		if trial, err = s.trialRouter(ctx, v); err != nil {
			return nil, err
		}
		if _, err = trial.Check(rel, !byOID[oid].Updatable); err == nil {
			continue
		}
		a, ok := FromRefusal(oid, byOID[oid].String(), err)
		if !ok {
			return nil, err
		}
		found = append(found, a)
	}
	return found, nil
}

// checkLeaves finds partitioned tables with a partition whose replica identity lacks a column of the record key.
// A delete from that partition would not identify its row.
func (s *Surveyor) checkLeaves(ctx context.Context, v *Result) (found []SetAside, err error) {
	roots := tablesWith(v.Selected, func(t replication.Table) bool {
		return t.Partitioned && t.Updatable && !s.isOutbox(t)
	})
	if len(roots) == 0 {
		return nil, nil
	}
	if s.o.Existing {
		p, exists, err := replication.ReadPublication(ctx, v.in.Conn, s.o.Publications.Publication)
		sendsOldRows := p.Update || p.Delete
		if err != nil || !exists || !p.ViaRoot || !sendsOldRows {
			return nil, err // no old row is published under the root's name
		}
	}
	keys, err := s.recordKeys(ctx, v, roots)
	if err != nil {
		return nil, err
	}
	leaves, err := replication.LeafIdentities(ctx, v.in.Conn, oidsOf(roots))
	if err != nil {
		return nil, err
	}
	refused := replication.CheckPartitionIdentities(leaves, keys)
	trial, err := s.readTrial(ctx, v, slices.Collect(maps.Keys(refused)))
	if err != nil {
		return nil, err
	}
	for i, l := range leaves { // a remedy may choose only an index that passes
		breaksWrites := func(x replication.LeafIndex) bool { return trial.Obstacle(l.Root, x.Columns) != "" }
		leaves[i].Indexes = slices.DeleteFunc(l.Indexes, breaksWrites)
	}
	refused = replication.CheckPartitionIdentities(leaves, keys)
	for _, t := range v.Selected {
		if a, ok := FromRefusal(t.OID, t.String(), refused[t.OID]); ok {
			a.cause = "a partition's replica identity lacks a key column"
			found = append(found, a)
		}
	}
	return found, nil
}

// recordKeys returns the columns of each table's record key, which are nil for a keyless table.
func (s *Surveyor) recordKeys(
	ctx context.Context, v *Result, tables map[uint32]replication.Table,
) (map[uint32][]string, error) {
	described, err := replication.Describe(ctx, v.in.Conn, oidsOf(tables))
	if err != nil {
		return nil, err
	}
	var implied map[uint32][]string
	if s.o.Router.Debezium != nil {
		if implied, err = replication.ImpliedKeys(ctx, v.in.Conn, oidsOf(tables)); err != nil {
			return nil, err
		}
	}
	keys := map[uint32][]string{}
	for oid, rel := range described {
		keys[oid] = lookup.RecordKey(glob.Value(s.o.Router.Keys, tables[oid].String()), implied[oid], lookup.KeyNames(rel))
	}
	return keys, nil
}

// tablesWith returns the tables that meet a condition, by OID.
func tablesWith(tables []replication.Table, condition func(replication.Table) bool) map[uint32]replication.Table {
	found := map[uint32]replication.Table{}
	for _, t := range tables {
		if condition(t) {
			found[t.OID] = t
		}
	}
	return found
}

func oidsOf(tables map[uint32]replication.Table) []uint32 { return slices.Sorted(maps.Keys(tables)) }

// needsSnapshot reports whether a table's existing rows must still be read.
func (s *Surveyor) needsSnapshot(v *Result, t replication.Table) bool {
	switch {
	case !s.wantsRows(t):
		return false
	case !v.in.Streaming:
		return v.in.Checkpoint.Tables[t.OID].State != checkpoint.TableDone
	}
	return !s.captured[t.String()]
}

// trialRouter returns a router for testing the configuration.
func (s *Surveyor) trialRouter(ctx context.Context, v *Result) (*router.Router, error) {
	o := s.o.Router
	o.Columns = v.Columns.Options
	return connector.NewStaticRouter(connector.RouterInput{
		Options: o, Topics: v.in.Topics, Checkpoint: v.in.Checkpoint, Placements: v.in.Placements,
		Lookup: lookup.New(context.WithoutCancel(ctx), v.in.Conn), Lineage: s.lineage,
	})
}
