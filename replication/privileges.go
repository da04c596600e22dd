package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// privilegedRole is a table owner with wider privileges, such as membership in a superuser role or a predefined
// role. A connector must not be made a member of it.
type privilegedRole struct {
	Name      string
	Superuser bool
}

// readPrivileged returns those of the roles that are privileged. It ignores pg_database_owner, to which every
// database owner belongs.
func readPrivileged(ctx context.Context, conn *pgx.Conn, roles []string) ([]privilegedRole, error) {
	rows := catalogsql.Query(ctx, conn, `SELECT o.rolname::text, o.rolsuper FROM pg_catalog.pg_roles o
 WHERE o.rolname = ANY($1) AND EXISTS (SELECT FROM pg_catalog.pg_roles r
        WHERE pg_catalog.pg_has_role(o.oid, r.oid, 'MEMBER') AND r.rolname <> 'pg_database_owner'
          AND (r.rolsuper OR r.rolcreaterole OR r.rolbypassrls OR r.oid::int8 < 16384))`, roles)
	privileged, err := pgx.CollectRows(rows, pgx.RowToStructByPos[privilegedRole])
	if err != nil {
		return nil, fmt.Errorf("read privileges of table owners: %w", err)
	}
	return privileged, nil
}

// owners returns the roles that own the tables.
func owners(tables []Table) []string {
	var list []string
	for _, t := range tables {
		if !slices.Contains(list, t.Owner) {
			list = append(list, t.Owner)
		}
	}
	return list
}

// foreignRemedy explains how to add tables of other roles to a managed publication.
func foreignRemedy(plan Plan, foreign []Table, exists bool, role string, privileged []privilegedRole) string {
	const exclude = "or exclude them in source.tables"
	t, owner := foreign[0], privilegedRole{}
	for _, f := range foreign {
		if i := slices.IndexFunc(privileged, func(r privilegedRole) bool { return r.Name == f.Owner }); i >= 0 {
			t, owner = f, privileged[i]
			break
		}
	}
	if owner.Name == "" {
		return fmt.Sprintf("GRANT %s TO %s (the role that owns them), %s, "+
			"or let their owner create the publication and set source.publication-mode: existing",
			quote(t.Owner), quote(role), exclude)
	}
	if exists && owner.Superuser {
		return fmt.Sprintf("as %s: %s (for each of them; that role is too privileged to be granted to a connector), %s",
			quote(owner.Name), addSQL(plan, t), exclude)
	}
	return fmt.Sprintf("set source.publication-mode: existing, and create the publication as %s, "+
		"which is too privileged to be granted to a connector: %s; %s",
		quote(owner.Name), createPublicationSQL(plan.Publication, slices.Concat(plan.All, plan.Insert)), exclude)
}

// CreatePublicationSQL returns the statement that creates a publication of the configured tables, for
// publication-mode: existing.
func CreatePublicationSQL(tables []Table, o PlanOptions) string {
	return createPublicationSQL(o.Publication, slices.DeleteFunc(slices.Clone(tables), func(t Table) bool {
		return !glob.Any(o.Outbox, t.String()) && !o.Match(t.Schema, t.Name)
	}))
}

// createPublicationSQL lists the tables if they fit into a message and the application can still update them all
// afterwards. Otherwise the operator has to fill in the list.
func createPublicationSQL(publication string, tables []Table) string {
	list := "…"
	if len(tables) > 0 && len(tables) <= shownNames &&
		!slices.ContainsFunc(tables, func(t Table) bool { return !t.Updatable }) {
		names := make([]string, len(tables))
		for i, t := range tables {
			names[i] = quoting.SQLName(t.Schema, t.Name)
		}
		list = strings.Join(names, ", ")
	}
	return "CREATE PUBLICATION " + quote(publication) + " FOR TABLE " + list +
		" WITH (publish_via_partition_root = true)"
}

// addSQL adds a table to the publication that it belongs in.
func addSQL(plan Plan, t Table) string {
	name := plan.Publication
	if slices.ContainsFunc(plan.Insert, func(i Table) bool { return i.OID == t.OID }) {
		name = plan.InsertPublication
	}
	return "ALTER PUBLICATION " + quote(name) + " ADD TABLE ONLY " + quoting.SQLName(t.Schema, t.Name)
}

// PreparePublicationsSQL returns the statements with which a superuser creates the empty managed publications for the
// connector's role.
func PreparePublicationsSQL(db Database, o PlanOptions) string {
	var sql []string
	for _, t := range []target{{name: o.Publication}, {name: o.Publication + InsertSuffix, insertOnly: true}} {
		t.generated = db.Version >= 180000
		sql = append(sql, "CREATE PUBLICATION "+quote(t.name)+" WITH "+t.options(), o.Owner.commentSQL(t.name, ""),
			"ALTER PUBLICATION "+quote(t.name)+" OWNER TO "+quote(db.Role.Name))
	}
	return strings.Join(sql, ";\n")
}
