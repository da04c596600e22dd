package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/survey/guard"
	"github.com/walrelay/walrelay/replication"
)

// This file checks what publishing a table does to the application's own statements.

const (
	idGuard problem.ID = "guard-not-set-up" // of the finding that holds its SQL

	forbiddenPage = "docs/special-cases/migrations.md#statements-that-fail-on-a-published-table"

	hypertableRemedy = "call create_hypertable in the transaction that creates the table, and use no publication " +
		"FOR ALL TABLES; see " + forbiddenPage
)

// checkGuard reports the state of the guard, and adds the fix that installs it if Options.Guard asks for that.
func (d *database) checkGuard(ctx context.Context) error {
	g := guard.Guard{Publication: d.o.Publications.Publication, Major: replication.ServerMajor(d.conn.PgConn())}
	g.Role, g.Outboxes = d.facts.Database.Role.Grantee, d.o.guardedOutboxes()
	needsIdentities := len(d.o.Tables) > 0 || slices.ContainsFunc(d.preview.Tables, func(t replication.Table) bool {
		return t.Partitioned || !d.o.isOutbox(t.String())
	})
	g.OnlyOutboxes = len(g.Outboxes) > 0 && !needsIdentities
	exists, current, err := g.Installed(ctx, d.conn)
	var missing []string
	if current {
		missing, err = g.MissingRoles(ctx, d.conn, d.tableOIDs())
	}
	switch {
	case err != nil:
		return err
	case current && len(missing) == 0 && g.OnlyOutboxes:
		d.add("guard-protects-outboxes", OK, "event trigger %s guards the first events of new outbox tables", g.Name())
	case current && len(missing) == 0:
		d.add("guard-protects-identities", OK,
			"event trigger %s guards the replica identities of published tables", g.Name())
	case d.o.Guard:
		f := d.add(idGuard, Problem,
			"--guard is not set up yet: its event triggers protect writes and events during migrations")
		f.Fix, f.purpose, f.installs = g.CreateSQL(), purposeGuard, g.Describe()
	case current:
		d.add("guard-lacks-rights", Warning,
			"event trigger %s cannot protect writes and new outboxes: its owner lacks the rights of role %s",
			g.Name(), list(missing)).
			Remedy = "run the script of check --fix --guard again, as an administrator who stays a member of that role"
	case exists:
		d.add("guard-outdated", Warning,
			"event trigger %s is disabled, or is from another release of walrelay or PostgreSQL, "+
				"or for other outbox entries or tables", g.Name()).
			Remedy = "run the script of check --fix --guard again"
	}
	return nil
}

// checkExtensions warns about installed extensions that reject statements on a published table.
func (d *database) checkExtensions(ctx context.Context) error {
	var timescale bool
	err := d.conn.QueryRow(ctx, "SELECT "+catalogsql.HasTimescale).Scan(&timescale)
	if err != nil {
		return fmt.Errorf("list extensions: %w", err)
	}
	if timescale {
		d.add("hypertables-cannot-be-made", Warning,
			"TimescaleDB does not turn a published table into a hypertable, so such a migration fails").
			Remedy = hypertableRemedy
	}
	return nil
}

// forbiddenRemedy returns what to do about a statement that was rejected because its table is published. It is empty
// for any other error. Messages may be translated, so it goes by the code and the routine.
func forbiddenRemedy(e *pgconn.PgError) string {
	const timescaleUnsupported = "TS101"
	switch [2]string{e.Code, e.Routine} {
	case [2]string{replication.CodeObjectNotReady, "CheckCmdReplicaIdentity"}:
		return "set REPLICA IDENTITY FULL on it before its key is dropped, or install the guard with check --fix --guard"
	case [2]string{replication.CodeObjectNotReady, "ATPrepChangePersistence"}:
		return "leave out SET UNLOGGED, or exclude the table under source.tables first; see " + forbiddenPage
	case [2]string{timescaleUnsupported, "ts_hypertable_create_from_info"}:
		return hypertableRemedy
	}
	return ""
}
