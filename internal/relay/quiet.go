package relay

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file skips the queries of a catalog poll while they would find nothing new. DESIGN.md has the argument.

// maxSkipped is how many polls in a row are skipped at most. Only a full poll forgets the dropped partitions that no
// slot can send any more.
const maxSkipped = 60

// QuietGate decides which catalog polls of one session run their queries. It is not safe for concurrent use.
type QuietGate struct {
	Logger zerolog.Logger

	before    fingerprint // read before the latest full poll
	findings  []string    // of the last full poll that has finished, with its fingerprint of the definitions
	stable    bool        // the latest full poll has finished and found nothing new
	estimates estimates
	skipped   int
	denied    bool // the role may not read one of the catalogs
}

// Skip begins a catalog poll, and reports whether the result of the previous one still holds. It does so up to horizon,
// and up to any end of WAL that was read before the call. due reports whether something outside the catalog has
// changed. It is only called after a full poll has finished. captured holds the tables of that poll.
//
// If skip is false, the caller must run a full poll, and call Finished if that succeeds.
func (g *QuietGate) Skip(
	ctx context.Context, conn *replication.Conn, captured []uint32, due func() bool,
) (horizon checkpoint.XID, skip bool, err error) {
	if g.denied {
		return 0, false, nil
	}
	now, horizon, err := readFingerprint(ctx, conn)
	g.denied = replication.HasCode(err, replication.CodeInsufficientPrivilege)
	if g.denied {
		g.Logger.Warn().Err(err).Msg("cannot tell whether the catalog has changed; every catalog poll reads all tables")
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	if now.estimates, err = g.estimates.narrow(ctx, conn, now.estimates, captured); err != nil {
		return 0, false, err
	}
	if g.stable && now == g.before && g.skipped < maxSkipped && !due() {
		g.skipped++
		return horizon, true, nil
	}
	g.before, g.stable, g.skipped = now, false, 0
	return 0, false, nil
}

// Finished ends a full poll. settled means that it has changed nothing and left nothing to retry. findings are its other
// results, in a fixed order.
func (g *QuietGate) Finished(settled bool, findings []string) {
	findings = append([]string{g.before.definitions}, findings...)
	g.stable, g.findings = settled && slices.Equal(findings, g.findings), findings
}

// fingerprint is equal for two states of the catalog only if a catalog poll finds the same in both.
type fingerprint struct {
	definitions string
	estimates   string // pg_class.reltuples, which ANALYZE overwrites without a new xmin
}

// watched lists the catalogs that a poll reads, each with the rows that count. Those of built-in and temporary objects
// do not. A query of the poll that reads another catalog needs an entry here.
var watched = []struct {
	catalog, rows string
	since         int // the first major version that has it
}{
	{catalog: "pg_class", rows: userRelation("oid")},
	{catalog: "pg_attribute", rows: userRelation("attrelid")},
	{catalog: "pg_attrdef", rows: userRelation("adrelid")},
	{catalog: "pg_index", rows: userRelation("indrelid")},
	{catalog: "pg_inherits", rows: userRelation("inhrelid")},
	{catalog: "pg_partitioned_table", rows: userRelation("partrelid")},
	{catalog: "pg_constraint", rows: "(contype = 'p' OR contype = 'n' AND NOT convalidated) AND " +
		userRelation("conrelid")},
	{catalog: "pg_depend", rows: "classid = 'pg_catalog.pg_class'::pg_catalog.regclass AND " + userRelation("objid")},
	{catalog: "pg_type", rows: userObject + " AND typnamespace NOT IN (SELECT oid FROM temporary_schema)"},
	{catalog: "pg_enum", rows: "true"},
	{catalog: "pg_range", rows: "true"},
	{catalog: "pg_opclass", rows: userObject},
	{catalog: "pg_namespace", rows: "oid NOT IN (SELECT oid FROM temporary_schema)"},
	{catalog: "pg_publication", rows: "true"},
	{catalog: "pg_publication_rel", rows: "true"},
	{catalog: "pg_publication_namespace", rows: "true", since: 15},
	{catalog: "pg_description", rows: "objoid >= 16384 AND classoid = 'pg_catalog.pg_publication'::pg_catalog.regclass"},
	{catalog: "pg_database", rows: "datname = pg_catalog.current_database()"},
	{catalog: "pg_auth_members", rows: "true"},
}

const userObject = "oid >= 16384"

func userRelation(column string) string {
	return column + " >= 16384 AND " + column + " NOT IN (SELECT oid FROM temporary_relation)"
}

// fingerprintSQL is one statement, so that it sees all catalogs under the snapshot whose xmin it returns. Only a
// superuser may read pg_authid, so roles count by their values in pg_roles.
func fingerprintSQL(major int) string {
	var versions []string
	for _, w := range watched {
		if major >= w.since {
			versions = append(versions, "SELECT xmin FROM pg_catalog."+w.catalog+" WHERE "+w.rows)
		}
	}
	return `
WITH temporary_schema AS MATERIALIZED (
  SELECT oid FROM pg_catalog.pg_namespace WHERE nspname LIKE 'pg\_temp\_%' OR nspname LIKE 'pg\_toast\_temp\_%'
), temporary_relation AS MATERIALIZED (
  SELECT oid FROM pg_catalog.pg_class WHERE oid >= 16384 AND relpersistence = 't'
)
SELECT pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())::text::int8,
       (SELECT ` + digest("xmin, n") + ` FROM (
          SELECT xmin, count(*) AS n FROM (` + strings.Join(versions, " UNION ALL ") + `) v GROUP BY xmin) g) || '/' ||
       (SELECT ` + digest("oid, rolname, rolsuper, rolinherit, rolcreaterole, rolreplication, rolbypassrls") + `
          FROM pg_catalog.pg_roles),
       (SELECT ` + digest("oid, reltuples") + ` FROM pg_catalog.pg_class
         WHERE oid >= 16384 AND relkind IN ('r', 'p') AND relpersistence = 'p')`
}

// digest aggregates the columns of all rows, in any order.
func digest(columns string) string {
	return "coalesce(sum(pg_catalog.hash_record_extended(ROW(" + columns + "), 0)), 0)::text"
}

// readFingerprint also returns a horizon: all transactions below it have ended, and the fingerprint covers them.
func readFingerprint(ctx context.Context, conn *replication.Conn) (f fingerprint, horizon checkpoint.XID, err error) {
	sql := fingerprintSQL(replication.ServerMajor(conn.PgConn()))
	if err := postgres.QueryRow(ctx, conn, sql).Scan(&horizon, &f.definitions, &f.estimates); err != nil {
		return f, 0, fmt.Errorf("check the catalog for changes: %w", err)
	}
	return f, horizon, nil
}

// estimates is a digest of the row estimates of some tables and their partitions.
type estimates struct {
	tables []uint32
	digest string
	ofAll  string // that of all tables, read just before
}

// narrow returns the digest for tables, given that of all tables. It asks the server only if either has changed, so
// that a quiet poll need not send thousands of OIDs.
func (e *estimates) narrow(ctx context.Context, conn *replication.Conn, ofAll string, tables []uint32) (string, error) {
	if ofAll == e.ofAll && slices.Equal(tables, e.tables) {
		return e.digest, nil
	}
	now := estimates{tables: tables, ofAll: ofAll}
	err := postgres.QueryRow(ctx, conn, `SELECT `+digest("oid, reltuples")+` FROM pg_catalog.pg_class WHERE oid = ANY ($1::oid[] ||
  ARRAY(SELECT t.relid FROM unnest($1::oid[]) root, LATERAL `+replication.PartitionTreeSQL("root")+` t))`,
		tables).Scan(&now.digest)
	if err != nil {
		return "", fmt.Errorf("check the row estimates for changes: %w", err)
	}
	*e = now
	return e.digest, nil
}
