package check

import (
	"context"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/replication"
)

// idGuard is the finding of a missing guard. A file that accepts it declines the guard.
const idGuard problem.ID = "guard-not-set-up"

func (o Options) declinesGuard() bool { return slices.Contains(o.Accept, string(idGuard)) }

// guard returns the guard that fits the file and the tables. It is not wanted if the file declines it, or if no table
// is published, as with an outbox of messages.
func (d *database) guard() (g guard.Guard, wanted bool) {
	g = guard.Guard{
		Publication: d.o.Publications.Publication, Major: replication.ServerMajor(d.conn.PgConn()),
		Role: d.facts.Database.Role.Grantee, Outboxes: d.o.guardedOutboxes(),
	}
	needsIdentities := len(d.o.Tables) > 0 || slices.ContainsFunc(d.preview.Tables, func(t replication.Table) bool {
		return t.Partitioned || !d.o.isOutbox(t.String())
	})
	g.OnlyOutboxes = len(g.Outboxes) > 0 && !needsIdentities
	publishes := needsIdentities || len(d.o.Publications.Outbox) > 0
	return g, publishes && !d.o.declinesGuard()
}

// checkGuard reports the state of the guard, and adds the fix that installs or replaces it.
func (d *database) checkGuard(ctx context.Context) error {
	g, wanted := d.guard()
	exists, current, err := g.Installed(ctx, d.conn)
	var missing []string
	if current {
		missing, err = g.MissingRoles(ctx, d.conn, d.tableOIDs())
	}
	var f *Finding
	switch {
	case err != nil:
		return err
	case current && len(missing) == 0 && g.OnlyOutboxes:
		d.add("guard-protects-outboxes", OK, "event trigger %s guards the first events of new outbox tables", g.Name())
		return nil
	case current && len(missing) == 0:
		d.add("guard-protects-identities", OK,
			"event trigger %s guards the replica identities of published tables", g.Name())
		return nil
	case wanted && d.o.RequireGuard, wanted && !exists:
		f = d.addMissingGuard()
	case current:
		f = d.add("guard-lacks-rights", Warning,
			"event trigger %s cannot protect writes and new outboxes: its owner lacks the rights of role %s",
			g.Name(), list(missing))
		f.Remedy = "run the script of check --fix again, as an administrator who stays a member of that role"
	case exists:
		f = d.add("guard-outdated", Warning,
			"event trigger %s is disabled, or is from another release of walrelay or PostgreSQL, "+
				"or for other outbox entries or tables, or its schema belongs to a role with fewer rights", g.Name())
		f.Remedy = "run the script of check --fix again"
	default:
		return nil
	}
	if !wanted {
		f.SetRemedy("the file asks for no guard, so remove it: " + problem.Run(wording.OneLine(g.DropSQL())))
		return nil
	}
	// The memberships are a part of the guard's statement, so that they are undone if the guard is skipped.
	var memberships []string
	if f.owners, err = d.readOwners(ctx); f.owners != "" {
		memberships = []string{wording.WrapSQL(membershipSQL(f.owners))}
	}
	f.Fix, f.scripted, f.purpose, f.installs = g.CreateSQL(memberships...), true, purposeGuard, g.Describe()
	return err
}

func (d *database) addMissingGuard() *Finding {
	status := Warning
	if d.o.RequireGuard {
		status = Problem
	}
	f := d.add(idGuard, status,
		"the guard is not set up, so a migration can make the application's writes fail, or lose events")
	f.SetRemedy("run the script of check --fix as a role that may create event triggers",
		"or do without the guard: add "+string(idGuard)+" under accept in the file")
	return f
}

// watchGuard reports only a missing guard. Whether one is outdated depends on the tables, which a Watch does not read.
func (d *database) watchGuard(ctx context.Context) error {
	g, wanted := d.guard()
	if !wanted {
		return nil
	}
	exists, _, err := g.Installed(ctx, d.conn)
	if err == nil && !exists {
		d.addMissingGuard()
	}
	return err
}

// guard formats the guard's fix. Its functions have comments, so on one line they need escaped line breaks.
func (l layout) guard(sql string) string {
	if l.wrapped {
		return sql + ";\n"
	}
	return sqlComment("Each statement of this script is on one line. To review this one, print the script with --guard.") +
		quoting.SQLDo("BEGIN EXECUTE "+strings.ReplaceAll(quoting.SQLString(sql), "\n", `\n`)+"; END") + ";\n"
}

// InstallHiddenGuard installs the guard as the script of --fix does, but hides it from pg_dump. It is for the temporary
// database of walrelay dev.
func InstallHiddenGuard(ctx context.Context, o Options) error {
	return withPreview(ctx, o, func(d *database) error {
		if g, wanted := d.guard(); wanted {
			return g.InstallHidden(ctx, d.conn)
		}
		return nil
	})
}
