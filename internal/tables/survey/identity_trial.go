package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// IdentityTrial tests whether UPDATE and DELETE work on a published table under a replica identity. PostgreSQL accepts
// any identity, and applies its rules only to the next write (CheckCmdReplicaIdentity). IdentityTrial applies them to
// the catalog, so it needs neither a lock nor a right. What holds for one partition counts for its whole table.
type IdentityTrial map[uint32][]demand

// demand is what one publication requires of a table's identity. Each list has the names of columns.
type demand struct {
	Table       uint32
	Publication string   // empty if the table is in none
	Virtual     []string // generated columns, which no publication sends
	Unsent      []string // stored generated columns that this one omits, from PostgreSQL 18 on
	Listed      []string // its column list
	Filtered    []string // used by its row filter
}

// In demandsSQL, the columns of a row filter come from its stored form, because pg_depend mixes them with the list.
var demandsSQL = `
SELECT t.oid, coalesce(p.pubname::text, ''),
       array_agg(a.attname::text ORDER BY a.attnum) FILTER (WHERE a.attgenerated = 'v'),
       array_agg(a.attname::text ORDER BY a.attnum) FILTER (
         WHERE a.attgenerated = 's' AND r.prattrs IS NULL AND to_jsonb(p) ->> 'pubgencols' = 'n'),
       array_agg(a.attname::text) FILTER (WHERE a.attnum = ANY (r.prattrs)),
       array_agg(a.attname::text) FILTER (WHERE strpos(r.prqual::text, ':varattno ' || a.attnum || ' ') > 0)
  FROM (SELECT DISTINCT unnest($1::oid[])) t (oid)
 CROSS JOIN LATERAL (SELECT t.oid || array_agg(relid) FROM ` + replication.PartitionTreeSQL("t.oid") + ` d) f (tree)
  LEFT JOIN pg_catalog.pg_publication p
    ON (p.pubname = $2 AND (p.pubupdate OR p.pubdelete)) OR (` + catalogsql.NeedsIdentity("f.tree") + `)
  LEFT JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = ANY (f.tree)
  JOIN pg_catalog.pg_attribute a ON a.attrelid = coalesce(r.prrelid, t.oid) AND a.attnum > 0 AND NOT a.attisdropped
 GROUP BY 1, 2, r.oid ORDER BY 1, 2, r.oid`

// ReadIdentityTrial reads what all publications require of these tables. joins, if not empty, is a publication that
// counts even if it does not have the tables yet.
func ReadIdentityTrial(ctx context.Context, conn *replication.Conn, tables []uint32, joins string) (IdentityTrial, error) {
	if len(tables) == 0 || replication.ServerMajor(conn.PgConn()) < 15 { // it has no such rules
		return nil, nil
	}
	demands, err := pgx.CollectRows(postgres.Query(ctx, conn, demandsSQL, tables, joins), pgx.RowToStructByPos[demand])
	if err != nil {
		return nil, fmt.Errorf("read what publications require of replica identities: %w", err)
	}
	trial := IdentityTrial{}
	for _, d := range demands {
		trial[d.Table] = append(trial[d.Table], d)
	}
	return trial, nil
}

// Obstacle returns why writes would fail if the table's identity had these columns, or "". nil stands for FULL.
func (t IdentityTrial) Obstacle(table uint32, columns []string) string {
	full := columns == nil
	has := func(column string) bool { return full || slices.Contains(columns, column) }
	lacks := func(column string) bool { return !has(column) }
	for _, d := range t[table] {
		unlisted := func(column string) bool { return !slices.Contains(d.Listed, column) }
		exceedsList := full || slices.ContainsFunc(columns, unlisted)
		virtual, unsent := slices.IndexFunc(d.Virtual, has), slices.IndexFunc(d.Unsent, has)
		switch {
		case virtual >= 0:
			return fmt.Sprintf("its generated column %q is virtual", d.Virtual[virtual])
		case unsent >= 0:
			return fmt.Sprintf("publication %s does not publish its generated column %q", d.Publication, d.Unsent[unsent])
		case d.Listed != nil && exceedsList:
			return fmt.Sprintf("publication %s has a column list for it", d.Publication)
		case slices.ContainsFunc(d.Filtered, lacks):
			return fmt.Sprintf("the row filter of publication %s uses a column outside that identity", d.Publication)
		}
	}
	return ""
}

// NotFull returns a sentence that says why the table cannot have the identity FULL, or "" if it can.
func (t IdentityTrial) NotFull(table uint32) string {
	if why := t.Obstacle(table, nil); why != "" {
		return "with the replica identity FULL, UPDATE and DELETE fail on the published table, because " + why
	}
	return ""
}
