package guard

import (
	"context"
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// installBlock takes the statements that replace the triggers, and those of the caller. It checks invariant 5 after the
// former, so that a role which cannot install the guard anyway does not fail. An error undoes the whole block.
const installBlock = `BEGIN
SET LOCAL client_min_messages = warning;
CREATE SCHEMA IF NOT EXISTS walrelay_admin;
%s
IF NOT EXISTS (SELECT FROM pg_catalog.pg_namespace
                WHERE nspname = 'walrelay_admin' AND pg_catalog.pg_has_role(nspowner, current_user, 'USAGE')) THEN
  RAISE 'schema walrelay_admin belongs to a role with fewer rights than yours, which could run code as you'
    USING HINT = 'Review its contents. Then run ALTER SCHEMA walrelay_admin OWNER TO CURRENT_USER, and repeat this.';
END IF;
%sEXCEPTION WHEN insufficient_privilege OR feature_not_supported OR read_only_sql_transaction THEN
  RAISE WARNING 'the guard of walrelay is skipped, and walrelay works without it: %%', SQLERRM
    USING HINT = 'Run this on the primary, as a role that may create event triggers. '
      || 'If you have none, add guard-not-set-up under accept in the file of the connector.';
END`

// CreateSQL returns the statement that creates or replaces the guard, and then runs more. Whoever prints it cannot know
// who will run it. So if that role may not create event triggers, it changes nothing, and raises only a warning.
//
// ENABLE ALWAYS is for the migrations that set session_replication_role. Each query is planned once, and must use an
// index even if the catalog is still small.
func (g Guard) CreateSQL(more ...string) string {
	sql := g.DropSQL() + ";\n"
	for _, t := range g.triggers() {
		result, then := "trigger", "REVOKE ALL ON FUNCTION "+t.function()+" FROM PUBLIC;\n"
		if t.event != "" {
			result, then = "event_trigger", fmt.Sprintf(`CREATE EVENT TRIGGER %[1]s ON %[2]s EXECUTE FUNCTION %[3]s;
ALTER EVENT TRIGGER %[1]s ENABLE ALWAYS;
`, quoting.SQLName(t.name), t.event, t.function())
		}
		sql += fmt.Sprintf(`
CREATE FUNCTION %[1]s RETURNS %[4]s
  LANGUAGE plpgsql %[2]s SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms'
  SET jit = off SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off AS %[3]s;
`, t.function(), t.volatility, quoting.SQLBody(t.source()), result) + wording.WrapSQL(then)
	}
	return quoting.SQLDo(fmt.Sprintf(installBlock, sql, strings.Join(append(more, ""), ";\n")))
}

// membersBlock adds the schema, its functions and their event triggers to the extension plpgsql, or removes them from
// it. It takes ADD or DROP, and whether that applies to members.
const membersBlock = `DECLARE o record; BEGIN
  FOR o IN WITH s AS (SELECT tableoid, oid FROM pg_namespace WHERE nspname = 'walrelay_admin'),
                f AS (SELECT tableoid, oid FROM pg_proc WHERE pronamespace = (SELECT oid FROM s) AND pronargs = 0),
                e AS (SELECT tableoid, oid FROM pg_event_trigger WHERE evtfoid IN (SELECT oid FROM f))
    SELECT i.* FROM (TABLE s UNION ALL TABLE f UNION ALL TABLE e) x (class, id), pg_identify_object(class, id, 0) i
     WHERE EXISTS (SELECT FROM pg_depend WHERE classid = class AND objid = id AND deptype = 'e') = %[2]t
  LOOP EXECUTE format('ALTER EXTENSION plpgsql %[1]s %%s %%s', o.type, o.identity); END LOOP;
END`

// InstallHidden installs the guard in a temporary database, unless it is current. It hides the guard from pg_dump, which
// leaves out the members of a built-in extension. A member cannot be dropped, so it is released first.
func (g Guard) InstallHidden(ctx context.Context, conn *replication.Conn) error {
	_, current, err := g.Installed(ctx, conn)
	if err != nil {
		return err
	}
	sql := quoting.SQLDo(fmt.Sprintf(membersBlock, "ADD", false))
	if !current {
		sql = quoting.SQLDo(fmt.Sprintf(membersBlock, "DROP", true)) + ";" + g.CreateSQL() + ";" + sql
	}
	// Other event triggers must not act on these statements. That of walrelay dev would create the publications.
	if _, err := conn.Exec(ctx, "SET LOCAL session_replication_role = replica;"+sql); err != nil {
		return fmt.Errorf("install event trigger %s: %w", g.Name(), err)
	}
	return nil
}

const (
	aboutIdentities = `
  - If a migration takes the key from a published table, PostgreSQL rejects every UPDATE and DELETE on that table.
    Two event triggers prevent that: they set REPLICA IDENTITY FULL on the table, inside the migration.
    From PostgreSQL 18 on, they reject a new generated column that would make those statements fail under FULL.`

	aboutOutboxes = `
  - If a migration creates or replaces an outbox, an event trigger publishes the table, so that no event is missed.
    It grants walrelay's role the rights on that table. It rejects a migration that would lose or repeat events.`

	aboutRunning = `
  - It guards only this connector. Each other connector of the database needs its own script.
As whom it runs: as you, who run this script (SECURITY DEFINER), after the DDL statements of every role.
  If you may not create event triggers, the script skips the guard. Its functions read no rows of your tables.
How to leave it out: add guard-not-set-up under accept in the connector's file, and print this script again.
How to remove it:
  `

	aboutMoves = `
RDS and Azure refuse a major upgrade while event triggers exist. Remove the guard for that time.
A role that may not create event triggers restores a dump of this database without them:
  pg_restore -l DUMP | grep -v ' EVENT TRIGGER ' > list
  pg_restore -L list --no-owner --no-acl -d DATABASE DUMP`
)

// Describe returns what an administrator must know before installing the guard.
func (g Guard) Describe() string {
	text := "What the guard does:"
	if !g.OnlyOutboxes {
		text += aboutIdentities
	}
	if len(g.Outboxes) > 0 {
		text += aboutOutboxes
	}
	return text + aboutRunning + g.DropSQL() + ";" + aboutMoves
}

// MissingRoles returns the roles whose rights the owner of the installed guard lacks. Only its owner
// may alter a table or a publication, and a managed service's administrator is no superuser.
func (g Guard) MissingRoles(ctx context.Context, conn *replication.Conn, tables []uint32) (roles []string, err error) {
	err = postgres.QueryRow(ctx, conn, `
SELECT ARRAY(
  SELECT pg_catalog.pg_get_userbyid(needed)::text FROM (
    SELECT relowner FROM pg_catalog.pg_class WHERE oid = ANY ($2)
    UNION SELECT pubowner FROM pg_catalog.pg_publication WHERE $3 AND pubname IN ($4, $5)) o (needed)
   WHERE NOT pg_catalog.pg_has_role(f.proowner, needed, 'USAGE') ORDER BY 1)
  FROM pg_catalog.pg_proc f WHERE f.proname = $1::text::name`,
		g.Name(), tables, len(g.Outboxes) > 0, g.Publication, g.Publication+replication.InsertSuffix).Scan(&roles)
	if err != nil {
		return nil, fmt.Errorf("read the rights of event trigger %s: %w", g.Name(), err)
	}
	return roles, nil
}
