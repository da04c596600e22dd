package replication

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// foreignRemedy explains how to publish a table of another role. It does not advise membership in that role, whose
// price only check --new-tables=owner weighs.
func foreignRemedy(plan Plan, t Table, exists bool) string {
	name := plan.Publication
	if !exists {
		return "set source.publication-mode: existing, and as a superuser: " +
			createPublicationSQL(name, slices.Concat(plan.All, plan.Insert))
	}
	if slices.ContainsFunc(plan.Insert, func(i Table) bool { return i.OID == t.OID }) {
		name = plan.InsertPublication
	}
	return "for each of them, as a superuser: " + addTableSQL(name, t)
}

// addForeignSQL returns the statements with which an administrator adds tables of other roles to the publications that
// the plan has for them. It leaves out a table with a row filter, which the statement would publish unfiltered, and one
// that its publication lists already.
func addForeignSQL(plan Plan, targets []target, foreign []Table) string {
	var sql []string
	for _, tg := range targets {
		for _, t := range foreign {
			wanted := slices.ContainsFunc(tg.want, func(w Table) bool { return w.OID == t.OID })
			listed := slices.ContainsFunc(tg.have.Tables, func(h PublishedTable) bool { return h.OID == t.OID })
			if wanted && !listed && plan.Rows[t.String()] == "" {
				sql = append(sql, addTableSQL(tg.name, t))
			}
		}
	}
	return strings.Join(sql, ";\n")
}

func addTableSQL(publication string, t Table) string {
	return "ALTER PUBLICATION " + quote(publication) + " ADD TABLE ONLY " + quoting.SQLName(t.Schema, t.Name)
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

// PreparePublicationsSQL returns the statements with which an administrator creates the empty managed publications for
// the connector's role. Each creates its publication completely, or leaves an existing one as it is.
func PreparePublicationsSQL(db Database, o PlanOptions) string {
	var sql []string
	if db.Role.Create && !db.Role.OwnerCreate { // if the login lacks that right too, Sync asks for it
		sql = append(sql, db.GrantCreateSQL())
	}
	for _, t := range []target{{name: o.Publication}, {name: o.Publication + InsertSuffix, insertOnly: true}} {
		t.generated = db.Version >= 180000
		sql = append(sql, quoting.SQLDo("BEGIN CREATE PUBLICATION "+quote(t.name)+" WITH "+t.options()+"; "+
			o.Owner.commentSQL(t.name, "")+"; "+db.Role.ownSQL(t.name)+
			"; EXCEPTION WHEN duplicate_object THEN RAISE NOTICE '%', SQLERRM; END"))
	}
	return strings.Join(sql, ";\n")
}
