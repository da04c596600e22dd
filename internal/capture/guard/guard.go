// Package guard defines the event trigger of check --fix --guard. PostgreSQL rejects UPDATE and DELETE on a published
// table without a replica identity. The trigger gives such a table REPLICA IDENTITY FULL, in the statement that took its
// identity away. If the same session then adds a primary key, the table returns to DEFAULT.
//
// Invariants:
//
//  1. It only protects. The connector does not know of it, and finds every change in the catalog.
//  2. It fails no migration. Its errors become warnings, and it alters only tables that the migration has locked. It
//     does not choose a unique index, because a later DROP NOT NULL on a column of that index would fail.
//  3. It runs as a superuser, so it reads only the catalog, and plans no statement on the application's tables.
package guard

import (
	"context"
	_ "embed" // for guard.sql
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

const schema = "walrelay_admin"

//go:embed guard.sql
var template string

// Guard is the event trigger for one publication.
type Guard struct {
	Publication string
	Major       int // PostgreSQL's version
}

// Name returns the name of the trigger and of its function.
func (g Guard) Name() string { return g.Publication + "_guard" }

func (g Guard) function() string { return quoting.SQLName(schema, g.Name()) + "()" }

func (g Guard) body() string {
	inSchema, anyFilter := "false", "false"
	if g.Major >= 15 {
		inSchema = "EXISTS (\n             SELECT FROM pg_publication_namespace " +
			"WHERE pnpubid = pub.oid AND pnnspid IN (SELECT relnamespace FROM tree))"
		anyFilter = "EXISTS (SELECT FROM pg_publication_rel WHERE prqual IS NOT NULL)"
	}
	return strings.NewReplacer(
		"{publication}", quoting.SQLString(g.Publication),
		"{unique}", catalogsql.UniqueIndex,
		"{identity}", catalogsql.UniqueIndex+"\n             AND "+catalogsql.IdentityIndex("c"),
		"{in schema}", inSchema,
		"{any filter}", anyFilter,
	).Replace(template)
}

// CreateSQL returns the transaction that creates or replaces the guard. ENABLE ALWAYS is for the migrations that set
// session_replication_role.
func (g Guard) CreateSQL() string {
	return fmt.Sprintf(`BEGIN;
CREATE SCHEMA IF NOT EXISTS %[1]s;
%[2]s;
CREATE FUNCTION %[3]s RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
  SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' SET jit = off AS %[4]s;
CREATE EVENT TRIGGER %[5]s ON ddl_command_end EXECUTE FUNCTION %[3]s;
ALTER EVENT TRIGGER %[5]s ENABLE ALWAYS;
COMMIT`, schema, g.DropSQL(), g.function(), quoting.SQLBody(g.body()), quoting.SQLName(g.Name()))
}

// DropSQL returns the statement that removes the guard.
func (g Guard) DropSQL() string { return "DROP FUNCTION IF EXISTS " + g.function() + " CASCADE" }

// Installed reports whether the trigger exists, and whether it is enabled and as CreateSQL would create it.
func (g Guard) Installed(ctx context.Context, conn *replication.Conn) (exists, current bool, err error) {
	err = conn.QueryRow(ctx, `
SELECT count(*) > 0, bool_or(e.evtenabled = 'A' AND f.prosrc = $2) IS TRUE
  FROM pg_catalog.pg_event_trigger e JOIN pg_catalog.pg_proc f ON f.oid = e.evtfoid
 WHERE e.evtname = $1::text::name`, g.Name(), g.body()).Scan(&exists, &current)
	if err != nil {
		return false, false, fmt.Errorf("look for event trigger %s: %w", g.Name(), err)
	}
	return exists, current, nil
}
