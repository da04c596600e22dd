package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/replication"
)

// rights is what Input.Role may do with a table.
type rights struct {
	owned, readable bool
	secured         bool // row-level security hides rows
}

// rightsSQL names the role, because a migration is tried as another one.
var rightsSQL = `
SELECT c.oid, pg_catalog.pg_has_role(r.oid, c.relowner, 'USAGE'),
       ` + catalogsql.MaySelect("r.oid") + `,
       c.relrowsecurity AND NOT (r.rolsuper OR r.rolbypassrls)
         AND (c.relforcerowsecurity OR NOT pg_catalog.pg_has_role(r.oid, c.relowner, 'USAGE'))
  FROM pg_catalog.pg_roles r, pg_catalog.pg_class c
 WHERE r.rolname = coalesce(nullif($2, ''), current_user) AND c.oid = ANY ($1)`

// readDelegated returns those of the tables that the publisher function of package guard accepts from the role.
func readDelegated(ctx context.Context, in Input, publication string, tables []uint32) (accepted []uint32, err error) {
	if len(tables) == 0 {
		return nil, nil
	}
	err = postgres.QueryRow(ctx, in.Conn, `
WITH f AS MATERIALIZED (`+guard.PublisherInstalledSQL("$3", "coalesce(nullif($2, ''), current_user)")+`)
SELECT array_agg(c.oid) FROM pg_catalog.pg_class c
 WHERE c.oid = ANY ($1) AND EXISTS (SELECT FROM f WHERE pg_catalog.pg_has_role(f.owner, c.relowner, 'USAGE')
                                                    AND `+guard.PublisherAcceptsSQL("f.pattern")+`)`,
		tables, in.Role, publication).Scan(&accepted)
	if err != nil {
		return nil, fmt.Errorf("read which tables function %s accepts: %w", guard.PublisherName(publication), err)
	}
	return accepted, nil
}

// readRights fills in v.rights for the tables that must be published or read, and corrects their Owned and Publisher.
func (s *Surveyor) readRights(ctx context.Context, v *Result) error {
	unpublished := func(t replication.Table) bool {
		return !s.o.Existing && !slices.Contains(t.Publications, s.publicationOf(t))
	}
	var oids []uint32
	for _, t := range v.Selected {
		if v.in.AllReasons || unpublished(t) || s.needsSnapshot(v, t) {
			oids = append(oids, t.OID)
		}
	}
	if len(oids) == 0 {
		return nil
	}
	publication := s.o.Publications.Publication
	var oid uint32
	var r rights
	v.rights = map[uint32]rights{}
	err := postgres.QueryRow(ctx, v.in.Conn, rightsSQL, oids, v.in.Role).
		ForEach([]any{&oid, &r.owned, &r.readable, &r.secured}, func() { v.rights[oid] = r })
	if err != nil {
		return fmt.Errorf("read privileges on tables: %w", err)
	}
	var foreign []uint32
	for _, t := range v.Selected {
		r, found := v.rights[t.OID]
		// An outbox may need more rights than the function grants, and the lack of them stops the connector.
		isNewOutbox := s.isOutbox(t) && !v.listed[t.OID]
		if found && !r.owned && unpublished(t) && !isNewOutbox && s.filterOf(t) == "" {
			foreign = append(foreign, t.OID)
		}
	}
	delegated, err := readDelegated(ctx, v.in, publication, foreign)
	if err != nil {
		return err
	}
	publishers := map[uint32]string{}
	for _, oid := range delegated {
		publishers[oid] = guard.PublisherName(publication)
	}
	for _, tables := range [][]replication.Table{v.all, v.Selected} {
		for i, t := range tables {
			if r, found := v.rights[t.OID]; found {
				tables[i].Owned, tables[i].Publisher = r.owned, publishers[t.OID]
			}
		}
	}
	return nil
}

// foreignPublications lists the publications that the role may not alter.
func foreignPublications(ctx context.Context, in Input) (names []string, err error) {
	err = postgres.QueryRow(ctx, in.Conn, `SELECT ARRAY(SELECT pubname::text FROM pg_catalog.pg_publication
 WHERE NOT pg_catalog.pg_has_role(coalesce(nullif($1, ''), current_user), pubowner, 'USAGE'))`, in.Role).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("read the roles that own publications: %w", err)
	}
	return names, nil
}

// checkSelect finds tables that need a snapshot but have rows that the role cannot see.
func (s *Surveyor) checkSelect(_ context.Context, v *Result) (found []SetAside, err error) {
	v.unreadOutboxes = map[uint32]bool{}
	for _, t := range v.Selected {
		r, exists := v.rights[t.OID]
		if !exists || !s.needsSnapshot(v, t) {
			continue
		}
		readable := r.readable || t.Publisher != ""
		if hidesRows := !readable || r.secured; hidesRows && s.isOutbox(t) {
			v.unreadOutboxes[t.OID] = s.o.Existing || v.listed[t.OID]
		}
		if !readable {
			found = append(found, SetAside{
				oid: t.OID, Table: t.String(),
				Reason: fmt.Sprintf("role %s may not read it, so its existing rows would be missing", v.in.Role),
			}.fixedBy(grantSelect(t, v.in.Grantee)...))
		}
		wantsReason := readable || v.in.AllReasons
		if r.secured && wantsReason {
			found = append(found, SetAside{
				oid: t.OID, Table: t.String(),
				Reason: fmt.Sprintf("row-level security hides rows from role %s, so they would be missing; "+
					"a superuser can exempt the role", v.in.Role),
			}.fixedBy(bypassRowSecurity(v.in.Role)))
		}
	}
	return found, nil
}

func bypassRowSecurity(role string) Statement {
	return Statement{SQL: "ALTER ROLE " + replication.SQLName(role) + " BYPASSRLS", Effect: BypassesRowSecurity}
}

// Unreadable is a table whose changes arrive, but which no repair, audit or verify can read.
type Unreadable struct {
	Table, Reason, SQL string
	// Wanted is set if the configuration wants the table read. Unintended means that, in addition, nobody has taken that
	// right from the role.
	Wanted, Unintended bool
}

// unreadable returns the captured tables that checkSelect passes only because no snapshot is due.
func (s *Surveyor) unreadable(v *Result) (found []Unreadable) {
	for _, t := range v.Selected {
		switch r, exists := v.rights[t.OID]; {
		case !exists, t.Publisher != "" && !r.secured:
		case r.secured:
			found = append(found, Unreadable{
				Table: t.String(), Reason: "row-level security hides rows from role " + v.in.Role,
				SQL: bypassRowSecurity(v.in.Role).SQL, Wanted: s.wantsRows(t), Unintended: s.wantsRows(t),
			})
		case !r.readable && s.wantsRows(t):
			found = append(found, Unreadable{
				Table: t.String(), Reason: "role " + v.in.Role + " lacks SELECT",
				SQL: JoinSQL(grantSelect(t, v.in.Grantee)), Wanted: true,
			})
		}
	}
	return found
}

// wantsRows reports whether the configuration includes a table's existing rows.
func (s *Surveyor) wantsRows(t replication.Table) bool {
	if s.isOutbox(t) {
		return s.o.Snapshot.ReadsOutbox(t.String())
	}
	return s.o.Snapshot.ReadsTable(t.Schema, t.Name)
}
