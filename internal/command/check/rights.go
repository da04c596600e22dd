package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/replication"
)

// checkPublicationOwners finds the managed publications that the role may not alter, or that a rotated login
// would take with it.
func (d *database) checkPublicationOwners(ctx context.Context) error {
	var owners map[string]string
	err := postgres.QueryRow(ctx, d.conn, `
SELECT json_object_agg(pubname, pg_catalog.pg_get_userbyid(pubowner)) FROM pg_catalog.pg_publication
 WHERE NOT puballtables
   AND (NOT pg_catalog.pg_has_role(pubowner, 'USAGE') OR pg_catalog.pg_get_userbyid(pubowner) = current_user)`,
	).Scan(&owners)
	if err != nil {
		return fmt.Errorf("read the roles that own publications: %w", err)
	}
	db := d.facts.Database
	claims := d.facts.Claims.Trust(d.facts.Checkpoint, db)
	for _, name := range d.o.ManagedNames() {
		claim, _ := claims.Find(name)
		ours := claim.Owner == claims.Self || slices.Contains(claims.Known, name)
		if owners[name] == "" || !ours { // the start refuses a publication of somebody else
			continue
		}
		switch {
		case owners[name] != db.Role.Name:
			d.add("publication-of-other-role", Problem,
				"publication %s belongs to role %s, so walrelay cannot remove a table that loses its key, "+
					"and the application's UPDATE of that table would keep failing", name, owners[name],
			).Fix = db.TransferSQL(name)
		case db.Role.Owner != db.Role.Name && !db.Role.OwnerCreate: // with that right, a start transfers it
			f := d.add("publication-of-other-role", Warning,
				"publication %s belongs to login %s instead of its group %s, so it is lost if that login is removed",
				name, db.Role.Name, db.Role.Owner)
			f.Fix, f.scripted = db.GrantCreateSQL(), true
			f.SetRemedy(problem.Run(f.Fix), "then restart walrelay, which transfers the publication")
		}
	}
	return nil
}

// needsRecovery reports whether walrelay recover would compare the tables with their topics.
func (d *database) needsRecovery(ctx context.Context) bool {
	if d.facts.Checkpoint.IsZero() {
		return false
	}
	spec := d.o.Spec
	spec.AppName += "_check"
	decision, err := recovery.Foresee(ctx, spec)
	if err != nil {
		d.add("recovery-not-checked", Warning, "cannot tell whether a recovery must read the tables: %v", err)
		return d.refused // the script then grants what it may need
	}
	return decision.SkipsWAL()
}

// lacksPublications reports whether a first start, or a recovery, would have to create a managed publication.
func (d *database) lacksPublications() bool {
	lostPublication := !d.facts.PublicationFound && !d.facts.Checkpoint.IsZero()
	keepsSlot := d.facts.SlotFound && !lostPublication
	if !d.facts.Managed || keepsSlot {
		return false
	}
	return slices.ContainsFunc(d.o.ManagedNames(), func(name string) bool {
		_, found := d.facts.Claims.Find(name)
		return !found
	})
}

func (d *database) tableOIDs() (oids []uint32) {
	for _, t := range d.preview.Tables {
		oids = append(oids, t.OID)
	}
	return oids
}

// readOwners returns the roles whose rights the fixes need, as in Finding.owners. A superuser has them all.
func (d *database) readOwners(ctx context.Context) (string, error) {
	var owners []string
	err := postgres.QueryRow(ctx, d.conn, `
SELECT ARRAY(SELECT DISTINCT r.rolname::text
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_catalog.pg_roles r ON r.oid IN (c.relowner, n.nspowner)
 WHERE c.oid = ANY ($1) AND NOT r.rolsuper AND r.oid >= 16384)`, d.tableOIDs()).Scan(&owners)
	if err != nil {
		return "", fmt.Errorf("read the roles that own the tables: %w", err)
	}
	if role := d.facts.Database.Role; d.facts.Managed && !role.Superuser {
		owners = append(owners, role.Owner, role.Grantee) // for the publications and the function
	}
	for i, owner := range owners {
		owners[i] = sqlLiteral(owner)
	}
	slices.Sort(owners)
	return strings.Join(slices.Compact(owners), ", "), nil
}

// noteOwners records in the fixes whose rights they need.
func (d *database) noteOwners(ctx context.Context) error {
	literals, err := d.readOwners(ctx)
	if err != nil {
		return err
	}
	for i, f := range d.found {
		if f.Area == areaTables || f.change.Effect == advise.CreatesPublication {
			d.found[i].owners = literals
		}
	}
	return nil
}

const membershipComment = `
-- Only their owners may change tables and publications. Unless you are a superuser, this makes you a member of them.
-- On Amazon RDS, revoke that before you grant rds_iam to such a role, or your own password stops working.
`

// membershipBlock takes the list of roles. If a GRANT is denied, the statements that need it fail by themselves.
const membershipBlock = `DECLARE r name; iam oid := pg_catalog.to_regrole('rds_iam');
  switch text := CASE WHEN pg_catalog.current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END;
BEGIN FOREACH r IN ARRAY ARRAY[%s] LOOP
  CONTINUE WHEN pg_catalog.pg_has_role(r, 'USAGE') AND pg_catalog.pg_has_role(r, switch);
  IF pg_catalog.pg_has_role(r, iam, 'USAGE') AND NOT pg_catalog.pg_has_role(iam, 'USAGE') THEN
    RAISE 'as a member of %% you could log in only with IAM; run this as an administrator who has the role rds_iam', r;
  END IF;
  BEGIN EXECUTE pg_catalog.format('GRANT %%I TO CURRENT_USER', r);
  EXCEPTION WHEN insufficient_privilege OR invalid_grant_operation THEN
    RAISE WARNING 'cannot become a member of %%: %%', r, SQLERRM; END;
END LOOP; END`

func membershipSQL(owners string) string { return quoting.SQLDo(fmt.Sprintf(membershipBlock, owners)) }

// membershipScript returns the start of the SQL script, which gives its user the rights for the rest.
func (r Report) membershipScript(l layout) string {
	var owners []string // one list for each connector
	for _, f := range r {
		if f.purpose == purposeGuard { // its fix has the memberships
			continue
		}
		if f.runs() && f.owners != "" && !slices.Contains(owners, f.owners) {
			owners = append(owners, f.owners)
		}
	}
	if owners == nil {
		return ""
	}
	return membershipComment + l.statement(membershipSQL(strings.Join(owners, ", ")))
}

// checkCatchUp finds a role that may not read a backlog through copies of the slot.
func (d *database) checkCatchUp(ctx context.Context) error {
	db := d.facts.Database
	if d.o.CatchUpReaders == 0 || db.InRecovery {
		return nil
	}
	if allowed, err := pastwal.MayCatchUp(ctx, d.conn); allowed || err != nil {
		return err
	}
	role := replication.SQLName(db.Role.Name)
	f := d.add("catch-up-slow", Warning,
		"a backlog is read more slowly, because role %s may not set temp_file_limit", db.Role.Name)
	// The script leaves this to the reader, because it also limits an application that shares the role.
	remedy := problem.Run("ALTER ROLE " + role + " SET temp_file_limit = '" + pastwal.FileLimit() + "'")
	if db.Version >= 150000 {
		grant := "GRANT SET ON PARAMETER temp_file_limit TO " + replication.SQLName(db.Role.Grantee)
		remedy, f.scripted, f.purpose = problem.Run(grant)+", or "+remedy, true, purposeCatchUp
		f.Fix = quoting.SQLDo("BEGIN " + grant + "; EXCEPTION WHEN insufficient_privilege THEN " +
			"RAISE NOTICE 'skipped, and not required: %', SQLERRM; END")
	}
	f.SetRemedy(remedy, "if the service does not allow that, set source.catch-up.readers: 0")
	return nil
}
