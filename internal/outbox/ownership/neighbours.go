package ownership

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
)

// Neighbour is what PostgreSQL shows every role about a connector of the database.
type Neighbour struct {
	slot     string   // empty without managed publications
	hasSlot  bool     // false before its first start, after a reset, and in a copy of its database
	outboxes []string // the tables that it publishes as it would an outbox, and its recorded messages
	routes   []route  // nil if none are recorded
	kept     []route  // the present and former ones with after: keep
	locks    [][2]uint32

	publications []string // the managed ones
}

// HasOutbox reports whether the connector sends a table's rows as events, or is set up for that. Without recorded
// routes, that is a guess from the way in which the table is published.
func (n Neighbour) HasOutbox(table string) bool {
	if slices.ContainsFunc(n.locks, func(keys [2]uint32) bool { return keys[0] == hash(table) }) {
		return true
	}
	_, routed := routeOf(n.routes, table)
	mayHaveEntry := routed || n.routes == nil
	return mayHaveEntry && slices.Contains(n.outboxes, table)
}

// A partitioned outbox with a key is in the main publication; see replication.Table.DeletesPublished.
const publishedOutboxesSQL = `
SELECT json_object_agg(pubname, tables) FROM (
  SELECT p.pubname, array_agg(n.nspname || '.' || c.relname ORDER BY c.oid) AS tables
    FROM pg_catalog.pg_publication p JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid
    JOIN pg_catalog.pg_class c ON c.oid = r.prrelid JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
   WHERE NOT p.pubupdate OR c.relkind = 'p' GROUP BY 1) t`

// namesSQL lists the names in sessions and slots, each with the keys of a lock, or with zeros.
const namesSQL = `
SELECT substr(a.application_name, 10), coalesce(l.classid, 0), coalesce(l.objid, 0) FROM pg_catalog.pg_stat_activity a
  LEFT JOIN pg_catalog.pg_locks l ON l.pid = a.pid AND l.locktype = 'advisory' AND l.objsubid = 2
 WHERE a.datname = current_database() AND starts_with(a.application_name, 'walrelay_')
UNION SELECT substr(slot_name, 10), 0, 0 FROM pg_catalog.pg_replication_slots
 WHERE database = current_database() AND starts_with(slot_name, 'walrelay_')`

// Neighbours returns the connectors of the database by name, including the caller. Names that derive from theirs, as
// that of an anchor slot, are listed too. They have no outboxes.
func Neighbours(ctx context.Context, conn *replication.Conn) (map[string]Neighbour, replication.Claims, error) {
	var claims replication.Claims
	var results []postgres.Result
	err := postgres.Together(ctx, conn, func() (err error) {
		claims, err = replication.ReadClaims(ctx, conn, replication.Owner{})
		return err
	}, func() error {
		results = postgres.QueryEach(ctx, conn, publishedOutboxesSQL, namesSQL)
		return nil // the results have the errors
	})
	if err != nil {
		return nil, claims, err
	}
	var published map[string][]string
	if err := results[0].Scan(&published); err != nil {
		return nil, claims, fmt.Errorf("list the outboxes of other connectors: %w", err)
	}
	all := map[string]Neighbour{}
	for _, claim := range claims.List {
		if name := claim.Owner.Connector; name != "" {
			all[name] = all[name].withPublication(claim, published[claim.Publication])
		}
	}
	var name string
	var keys [2]uint32
	err = results[1].ForEach([]any{&name, &keys[0], &keys[1]}, func() {
		n := all[name]
		n.locks = append(n.locks, keys)
		all[name] = n
	})
	if err != nil {
		return nil, claims, fmt.Errorf("list the sessions of other connectors: %w", err)
	}
	return all, claims, nil
}

func (n Neighbour) withPublication(claim replication.Claim, outboxes []string) Neighbour {
	n.slot, n.hasSlot, n.outboxes = claim.Owner.Slot, claim.SlotFound, append(n.outboxes, outboxes...)
	n.publications = append(n.publications, claim.Publication)
	routes, found := lineage.ParseRouteNote[recordedRoute](claim.Comment)
	if !found {
		return n
	}
	n.routes = []route{}
	for _, r := range routes {
		if r.Keeps {
			n.kept = append(n.kept, r.route)
		}
		if r.Former {
			continue
		}
		n.routes = append(n.routes, r.route)
		if strings.HasPrefix(r.Outbox, messagesWith) {
			n.outboxes = append(n.outboxes, r.Outbox)
		}
	}
	return n
}

// Record writes the routes into the comment of the managed insert-only publication, where they outlast the process. Only
// the holder of the slot calls it. It does nothing on a standby, or if another role owns the publication.
func (s *Sender) Record(ctx context.Context, conn *replication.Conn) error {
	publication := s.spec.ManagedNames()[1]
	var old *string
	var all map[string]Neighbour
	err := postgres.Together(ctx, conn, func() error {
		return postgres.QueryRow(ctx, conn, `
SELECT min(pg_catalog.obj_description(oid, 'pg_publication')) FROM pg_catalog.pg_publication
 WHERE pubname = $1 AND pg_catalog.pg_has_role(pubowner, 'USAGE') AND NOT pg_catalog.pg_is_in_recovery()`,
			publication).Scan(&old)
	}, func() (err error) {
		all, _, err = Neighbours(ctx, conn)
		return err
	})
	if err != nil || old == nil {
		return err
	}
	comment, err := lineage.ReplaceRouteNote(*old, s.toRecord(all))
	if err != nil || comment == *old {
		return err
	}
	// The commit must not wait for a synchronous standby, which may be down.
	_, err = conn.Exec(ctx, "SET TRANSACTION READ WRITE; SET LOCAL synchronous_commit = local; SET LOCAL lock_timeout = '1s'; "+
		"COMMENT ON PUBLICATION "+replication.SQLName(publication)+" IS "+replication.QuoteLiteral(comment))
	return err
}
