package check

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const (
	// residentConnections stay open: that of the session, and that of the catalog poll.
	residentConnections = 2
	// comparisonConnections are for a repair that compares first: the catalog and the rows, beside one other part.
	// No other part needs as many at once.
	comparisonConnections = 3
	// auditConnections stay open for a whole pass of the audit.
	auditConnections = 2
	// commandConnections are for a command beside the connector, such as verify.
	commandConnections = 3
)

// connections returns how many connections the connector needs if its parts take turns, how many if they do not, and
// with how many neither a part nor a command has to wait.
func (o *Options) connections(version int) (least, withoutTurns, ample int) {
	if o.Polling {
		return 2, 2, 3 // rounds and the count of pending rows; a command
	}
	least = residentConnections + comparisonConnections
	if o.Audit {
		least += auditConnections
	}
	if limitCountsWalsenders(version) {
		least++
	}
	const anchorAndHeartbeat, marksAndCount = 2, 2
	withoutTurns = least + anchorAndHeartbeat
	if len(o.After) > 0 {
		withoutTurns += marksAndCount
	}
	return least, withoutTurns, withoutTurns + o.Snapshot.Readers + o.CatchUpReaders + commandConnections
}

// limitCountsWalsenders reports whether a release counts replication connections against CONNECTION LIMIT.
func limitCountsWalsenders(version int) bool {
	firstWithout := map[int]int{14: 16, 15: 11, 16: 7, 17: 3}
	return version%10000 < firstWithout[version/10000]
}

// connectionLimitsSQL returns the limits on the role, and how much of each other programs use.
const connectionLimitsSQL = `
WITH others AS (
  SELECT usesysid, datid FROM pg_catalog.pg_stat_activity
   WHERE usesysid IS NOT NULL AND datid IS NOT NULL AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_replication)
     AND pg_catalog.split_part(application_name, ' ', 1) NOT IN ($1, $1 || '_check'))
SELECT l.* FROM pg_catalog.pg_roles r, pg_catalog.pg_database d, LATERAL (VALUES
  ('ROLE', r.rolname::text, r.rolconnlimit, (SELECT count(*) FROM others WHERE usesysid = r.oid)),
  ('DATABASE', d.datname::text, d.datconnlimit, (SELECT count(*) FROM others WHERE datid = d.oid)),
  ('', '', pg_catalog.current_setting('max_connections')::int, (SELECT count(*) FROM others) +
    CASE WHEN r.rolsuper THEN 0 ELSE pg_catalog.current_setting('superuser_reserved_connections')::int +
      coalesce(pg_catalog.current_setting('reserved_connections', true)::int, 0) END)
  ) l (kind, name, most, used)
 WHERE r.rolname = session_user AND d.datname = pg_catalog.current_database()
   AND l.most >= 0 AND (l.kind = '' OR NOT r.rolsuper)
 ORDER BY l.most - l.used`

// checkConnections compares the connections that the configuration needs with the limits of the server behind key.
func (d *database) checkConnections(ctx context.Context, conn *replication.Conn, key string) error {
	least, withoutTurns, ample := d.o.connections(d.facts.Database.Version)
	if postgres.Pooled(conn) {
		d.add("pooler-in-use", OK,
			"%s leads through a pooler; its pool must have %d connections for each instance", key, least)
		return nil
	}
	var kind, name string
	var most, used int
	before := len(d.found)
	rows := postgres.Query(ctx, conn, connectionLimitsSQL, d.o.AppName)
	_, err := pgx.ForEachRow(rows, []any{&kind, &name, &most, &used}, func() error {
		free, limit, status := max(most-used, 0), "max_connections", Warning
		if free >= ample {
			return nil
		}
		if kind != "" {
			limit = "the connection limit of " + strings.ToLower(kind) + " " + name
		}
		needed := withoutTurns
		if kind == "ROLE" { // see postgres.Queue
			needed = least
		}
		if free < needed && !d.o.skipRows { // the load of other programs must not decide about a reload
			status = Problem
		}
		f := d.add("connections-too-few", status,
			"%s leaves %d of %d connections at %s; the connector needs %d, and with fewer than %d its "+
				"parts may wait and a command beside it may be refused", limit, free, most, key, needed, ample)
		if kind == "" {
			f.Remedy = fmt.Sprintf("close other connections, or raise max_connections to %d", used+ample)
		} else {
			f.Fix = fmt.Sprintf("ALTER %s %s CONNECTION LIMIT %d", kind, replication.SQLName(name), used+ample)
		}
		if kind == "ROLE" && d.facts.Database.Version < 160000 {
			tolerateDenial(f, "before PostgreSQL 16, only a superuser may alter a role with REPLICATION")
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("count the free connections at %s: %w", key, err)
	}
	if len(d.found) == before {
		d.add("connections-enough", OK, "%s allows the %d connections that the connector and a command may use", key, ample)
	}
	return nil
}

// tolerateDenial lets the script continue with a warning if its user may not run the fix of f.
func tolerateDenial(f *Finding, why string) {
	f.Remedy = f.Fix + "; -- " + why
	f.Fix = quoting.SQLDo("BEGIN " + f.Fix + "; EXCEPTION WHEN insufficient_privilege THEN " +
		"RAISE WARNING 'ask a superuser or your service to run: %', " + sqlLiteral(f.Fix) + "; END")
}
