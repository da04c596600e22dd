package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file keeps a table published that an administrator has added for a newer file, as the script of check --fix
// does. The role could not add it again. The stream drops its changes until a file selects it. A table that a
// rename has stopped stays too, so that it can be renamed back, and so does one that the role cannot remove.
//
// A table that the connector has stopped selecting must leave the publication. The two cases differ in the table's row
// in pg_publication_rel, which is a new one each time that the table is added.

// listingRow is a row of pg_publication_rel.
type listingRow struct{ oid, xmin uint32 }

// served reports whether a member's table was published by this row.
func (r listingRow) served(m checkpoint.Member) bool {
	if checkpoint.HasLeft(m) { // it keeps no entries, but the row must be older than its last poll
		return m.Left.Horizon != 0 && int32(r.xmin-uint32(m.Left.Horizon)) < 0
	}
	return m.Entries == nil || slices.ContainsFunc(m.Entries, func(e checkpoint.Entry) bool { return e.Row == r.oid })
}

// noteOwnListings remembers the rows of pg_publication_rel that have served this connector.
func (s *Surveyor) noteOwnListings(v *Result) {
	selected, members := map[uint32]bool{}, map[uint32][]checkpoint.Member{}
	for _, t := range v.all {
		selected[t.OID] = s.selects(t.Schema, t.Name) && !v.withheld[t.OID]
	}
	if !v.in.Streaming { // later, the checkpoint of Input is outdated
		for _, m := range v.in.Checkpoint.Members {
			members[m.OID] = append(members[m.OID], m)
		}
	}
	for l, row := range v.listingRows {
		if selected[l.table] || slices.ContainsFunc(members[l.table], row.served) {
			s.ownListings[row.oid] = true
		}
	}
}

// keepAwaited takes the tables that await a newer file out of removable. It returns a note for each that has no problem.
func (s *Surveyor) keepAwaited(
	ctx context.Context, v *Result, removable map[uint32]bool,
) (notes []problem.Problem, err error) {
	s.noteOwnListings(v)
	if hasRun := v.in.Streaming || !v.in.Checkpoint.IsZero(); !hasRun {
		return nil, nil
	}
	for _, t := range v.all {
		publication := s.o.Publications.Publication
		if !v.lists(publication, t) {
			publication += replication.InsertSuffix
		}
		if !removable[t.OID] {
			continue
		}
		renamed := s.lineage.IsStoppedByRename(t.OID) && !s.lineage.IsOrWasOutbox(t.OID)
		stays := renamed || s.isAwaited(v, t, publication)
		if !stays && !s.selects(t.Schema, t.Name) {
			if stays, err = isOutOfReach(ctx, v.in.Conn, t); err != nil {
				return nil, err
			}
		}
		if !stays {
			continue
		}
		safe, err := s.allowsWrites(ctx, v, t, publication)
		if err != nil {
			return nil, err
		}
		removable[t.OID] = !safe
		if safe && !renamed {
			notes = append(notes, warnAbout("table-published-not-selected", t.String(),
				"%s is published, but is not sent, because source.tables does not select it; "+
					"reload the file that selects it, or run: %s",
				t, dropTable(publication, "ONLY "+replication.SQLName(t.Schema, t.Name)).SQL))
		}
	}
	return notes, nil
}

// isAwaited reports whether somebody else has put a table into a publication, and only they could do so again.
func (s *Surveyor) isAwaited(v *Result, t replication.Table, publication string) bool {
	if t.Owned || s.ownListings[v.listingRows[listing{t.OID, publication}].oid] || s.lineage.IsOrWasOutbox(t.OID) {
		return false
	}
	// ATTACH PARTITION: a published root would take over the changes of a partition that is captured by its own name.
	isBelow := func(r replication.OtherRelation) bool { return r.Root == t.String() }
	return !slices.ContainsFunc(v.attached.list, isBelow)
}

// isOutOfReach reports whether the role cannot name a table in ALTER PUBLICATION, as after SET SCHEMA archive.
func isOutOfReach(ctx context.Context, conn *replication.Conn, t replication.Table) (is bool, err error) {
	err = postgres.QueryRow(ctx, conn, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_class
                WHERE oid = $1 AND NOT pg_catalog.has_schema_privilege(relnamespace, 'USAGE'))`, t.OID).Scan(&is)
	if err != nil {
		return false, fmt.Errorf("look up the rights on the schema of %s: %w", t, err)
	}
	return is, nil
}

// allowsWrites reports whether the application's UPDATE and DELETE work on a table as it is published.
func (s *Surveyor) allowsWrites(ctx context.Context, v *Result, t replication.Table, publication string) (bool, error) {
	o := s.o.Publications
	switch {
	case publication != o.Publication: // it publishes only inserts
		return true, nil
	case !t.Updatable, v.hasColumnList[listing{t.OID, publication}]:
		return false, nil
	case slices.Contains(t.Publications, publication): // without a row filter
		return true, nil
	}
	filter, err := s.publishedFilter(ctx, v, t)
	if err != nil || filter == "" {
		return false, err
	}
	db, err := replication.ReadDatabase(ctx, v.in.Conn)
	if err != nil {
		return false, err
	}
	o.Rows = map[string]string{t.String(): filter}
	if err = replication.CheckFilter(ctx, v.in.Conn, db, t, o); checkpoint.IsRefusal(err) {
		return false, nil
	}
	return err == nil, err
}
