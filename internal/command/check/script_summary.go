package check

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/tables/survey"
)

// Values of Finding.purpose. Each continues "This script".
const (
	purposeReplication  = "lets walrelay's role use replication slots, to read the WAL with the changes of all tables"
	purposeCatchUp      = "grants SET on temp_file_limit, with which walrelay reads a backlog faster"
	purposeCreate       = "grants CREATE on the database, which the owner of a publication needs"
	purposePublications = "creates two publications, which the role owns so that it can remove a table that loses its key"

	purposeKeys     = "grants USAGE on the schemas of key types, such as citext, to read tables in the order of their keys"
	purposeOutbox   = "grants SELECT, and UPDATE of one column or DELETE, on outboxes, to mark or delete delivered rows"
	purposeFunction = "installs a SECURITY DEFINER function (at the end), so the role can publish and read new tables"
	purposeOwner    = "gives the role all rights of the tables' owner (at the end), so that it can publish new tables"
	purposeGuard    = "installs the guard (at the end): event triggers that protect writes and events during migrations"
)

// tablePurpose is like Finding.purpose for the statements of n tables.
func tablePurpose(effect survey.Effect, n int) string {
	tables := quantity(n, "table")
	switch effect {
	case survey.GrantsRead:
		return "grants SELECT on " + tables + ", with USAGE on each schema, to read existing rows and to verify topics"
	case survey.Publishes:
		return "publishes " + tables + ", so that PostgreSQL sends the changes"
	case survey.AltersTable:
		return "sets the replica identity of " + tables + ", so that UPDATE and DELETE keep working; see STRONG LOCKS"
	case survey.SetsConfiguredIdentity:
		return "applies source.replica-identity to " + tables + "; see STRONG LOCKS"
	case survey.BypassesRowSecurity:
		return "grants BYPASSRLS, because row-level security would hide rows of " + tables
	}
	return "changes the publication of " + tables + " to fit the configuration"
}

// restartNotice begins the SQL script, because a restart must be planned. That also holds for a managed service, where
// the script cannot change the settings.
func (r Report) restartNotice() string {
	var settings []string
	for _, f := range r {
		if f.Status == Problem && f.Restart && !slices.Contains(settings, f.change.Setting) {
			settings = append(settings, f.change.Setting)
		}
	}
	if settings == nil {
		return ""
	}
	return sqlComment("PostgreSQL needs a restart to change " + list(settings) + ". This script does not restart it.")
}

// scriptSummary returns the lines at the top of the SQL script that say what these fixes do and why.
func scriptSummary(fixes Report) string {
	if len(fixes) == 0 {
		return "-- PostgreSQL: this script changes nothing.\n"
	}
	tables, unnamed := map[survey.Effect]int{}, 0
	for _, f := range fixes {
		effects := map[survey.Effect]bool{}
		for _, s := range f.table.statements() {
			effects[s.Effect] = true
		}
		for effect := range effects {
			tables[effect]++
		}
		if len(effects) == 0 && f.purpose == "" && f.change.Setting == "" {
			unnamed++
		}
	}
	var lines []string
	add := func(purpose string) {
		if line := "  - " + purpose; purpose != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	for _, f := range fixes {
		if f.change.Setting != "" {
			add("changes a setting of the whole server: " + alterSystem(f.change))
		}
		add(f.purpose)
		for _, s := range f.table.statements() {
			add(tablePurpose(s.Effect, tables[s.Effect]))
		}
	}
	if slices.ContainsFunc(fixes, func(f Finding) bool { return f.owners != "" }) {
		add("makes you a member of the roles that own the tables and publications, unless you are a superuser")
	}
	if unnamed > 0 {
		add("fixes " + quantity(unnamed, "finding") + " of walrelay check; a comment above each fix gives the reason")
	}
	return sqlComment("PostgreSQL: review this script. It\n"+strings.Join(lines, "\n")) + sqlUsage + installedCode(fixes)
}

// installedCode describes the functions of a script, so that an administrator can decide before reading them.
func installedCode(fixes Report) (text string) {
	for _, f := range fixes {
		if f.installs != "" {
			text += "--\n" + sqlComment(f.installs)
		}
	}
	return text
}
