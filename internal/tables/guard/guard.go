// Package guard defines what the script of check --fix installs in the database: event triggers, and a function that
// publishes the tables of other owners (see publisher.go).
//
// PostgreSQL rejects UPDATE and DELETE on a published table without a replica identity. A trigger gives such a table
// REPLICA IDENTITY FULL, in the statement that took its identity away. If the same session then adds a primary key, the
// table returns to DEFAULT. A further trigger publishes new outbox tables, whose first events would otherwise be
// missing from the stream.
//
// Invariants:
//
//  1. It only protects. The connector does not rely on it, and finds every change in the catalog.
//  2. It fails only a migration that would lose or repeat events, or whose generated column would make writes fail. Its
//     other errors become warnings, and it alters only tables that the migration has locked. It does not choose a unique
//     index, because a later DROP NOT NULL on a column of that index would fail.
//  3. It runs as a superuser, so it reads only the catalog, and plans no statement on the application's tables.
//  4. It does not look again at the tables that earlier statements have touched. So it begins with the
//     tables that the statement names. PostgreSQL does not name the table of a dropped index; a second trigger finds it.
//  5. The owner of its schema has the rights of its installer. That owner can replace the function that publishes an
//     outbox, which a trigger calls by name.
package guard

import (
	"context"
	_ "embed" // for the bodies of the functions
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const schema = "walrelay_admin"

var (
	//go:embed guard.sql
	guardTemplate string
	//go:embed drops.sql
	dropsTemplate string
	//go:embed generated.sql
	generatedTemplate string
)

// lockedSQL lists the relations that a migration may have left without an identity. Only DROP INDEX CONCURRENTLY does
// that under the weaker lock.
const lockedSQL = `ARRAY(
        SELECT DISTINCT relation FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = 'relation'
           AND (mode = 'AccessExclusiveLock' OR (mode = 'ShareUpdateExclusiveLock' AND tg_tag = 'DROP INDEX')))`

// Guard is the event trigger for one publication.
type Guard struct {
	Publication string
	Major       int    // PostgreSQL's version
	Role        string // the connector's
	Outboxes    []Outbox
	// OnlyOutboxes leaves out the triggers for identities, because only the inserts into Outboxes are published. So the
	// connectors for events and for tables each add their half of one guard.
	OnlyOutboxes bool
}

// Name returns the name of the first event trigger and of its function.
func (g Guard) Name() string {
	list := g.triggers()
	return list[slices.IndexFunc(list, func(t trigger) bool { return t.event != "" })].name
}

// trigger is an event trigger, and its function of the same name. Without an event, it is only the function of a row
// trigger.
type trigger struct{ name, event, volatility, body string }

// source is the body as it is installed. Wrapping takes milliseconds, so it is left to those who need the text.
func (t trigger) source() string { return wording.WrapSQL(t.body) }

func (t trigger) function() string { return quoting.SQLName(schema, t.name) + "()" }

// triggers returns those that the configuration needs.
func (g Guard) triggers() []trigger {
	all := g.allTriggers()
	if len(g.Outboxes) == 0 {
		return all[:len(all)-2]
	}
	if g.OnlyOutboxes {
		return all[len(all)-2:]
	}
	return all
}

func (g Guard) allTriggers() []trigger {
	hasFilter, hasSchemas, inSchema := "false", "false", "false"
	if g.Major >= 15 {
		hasFilter = "prqual IS NOT NULL"
		hasSchemas = "EXISTS (SELECT FROM pg_publication_namespace)"
		inSchema = "EXISTS (\n          SELECT FROM pg_publication_namespace WHERE pnpubid = pub\n" +
			"             AND pnnspid = ANY (ARRAY(SELECT relnamespace FROM pg_class WHERE oid = ANY (tree))))"
	}
	var generated, rejection string
	if g.Major >= 18 {
		generated = strings.ReplaceAll(generatedTemplate, "{needs identity}", catalogsql.NeedsIdentity("tree"))
		rejection = "WHEN invalid_column_reference THEN RAISE;\n  "
	}
	id := fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(g.Publication)))
	const maxIdentifier = 63
	name := func(suffix string) string {
		if len(g.Publication+suffix) > maxIdentifier { // PostgreSQL could cut the names to the same
			return "walrelay_" + id + suffix
		}
		return g.Publication + suffix
	}
	fill := strings.NewReplacer(
		"{publication}", quoting.SQLString(g.Publication),
		"{dropped}", "'walrelay.dropped_"+id+"'", // each guard empties its own list
		"{insert publication}", quoting.SQLString(g.Publication+replication.InsertSuffix),
		"{role}", quoting.SQLString(g.Role),
		"{unpublished outboxes}", g.unpublishedSQL(),
		"{published marks}", g.marksSQL(),
		"{entry of c}", g.entrySQL(),
		"{writes}", writesSQL,
		"{publish function}", quoting.SQLString(trigger{name: name("_publish")}.function()),
		"{locked}", lockedSQL,
		"{unique}", catalogsql.UniqueIndex,
		"{identity of c}", catalogsql.IdentityIndex("c"),
		"{identity of t}", catalogsql.IdentityIndex("t"),
		"{has filter}", hasFilter,
		"{has schemas}", hasSchemas,
		"{in schema}", inSchema,
		"{generated columns}", generated,
		"{rejection}", rejection,
	).Replace
	return []trigger{
		{g.Publication + "_guard", "ddl_command_end", "VOLATILE", fill(guardTemplate)},
		{name("_drops"), "sql_drop", "STABLE", fill(dropsTemplate)},
		{name("_publish"), "", "VOLATILE", fill(publishTemplate)},
		{name("_outbox"), "ddl_command_end", "VOLATILE", fill(outboxesTemplate)},
	}
}

// Rejected reports whether a guard has rejected a migration; see invariant 2. The error's hint has the remedy.
func Rejected(e *pgconn.PgError) bool {
	const outboxRows, generatedColumn = "WR001", "42P10"
	return e.Code == outboxRows || (e.Code == generatedColumn && e.Routine == "exec_stmt_raise")
}

// DropSQL returns the statement that removes the guard. Its lines are short, so that a comment need not wrap them.
func (g Guard) DropSQL() string {
	var functions []string
	for _, t := range g.allTriggers() {
		functions = append(functions, t.function())
	}
	return "DROP FUNCTION IF EXISTS " + strings.Join(functions, ",\n    ") + " CASCADE"
}

// Installed reports whether a trigger exists, and whether all are enabled and as CreateSQL would leave them.
func (g Guard) Installed(ctx context.Context, conn *replication.Conn) (exists, current bool, err error) {
	current = true
	needed := g.triggers()
	for _, t := range g.allTriggers() {
		var found bool
		var sources []string // of the functions that are in effect
		err = postgres.QueryRow(ctx, conn, `
SELECT count(e.oid) > 0, array_agg(f.prosrc) FILTER (
         WHERE (e.evtenabled = 'A' OR $2) AND pg_catalog.pg_has_role(s.nspowner, f.proowner, 'USAGE'))
  FROM pg_catalog.pg_proc f JOIN pg_catalog.pg_namespace s ON s.oid = f.pronamespace
  LEFT JOIN pg_catalog.pg_event_trigger e ON f.oid = e.evtfoid
 WHERE f.proname = $1::text::name`, t.name, t.event == "").Scan(&found, &sources)
		if err != nil {
			return false, false, fmt.Errorf("look for event trigger %s: %w", t.name, err)
		}
		exists = exists || found
		if slices.Contains(needed, t) {
			current = current && len(sources) > 0 && slices.Contains(sources, t.source())
		} else if found && len(g.Outboxes) == 0 { // it would publish an outbox that has moved to another connector
			current = false
		}
	}
	return exists, current, nil
}
