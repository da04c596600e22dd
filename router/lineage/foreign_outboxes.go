package lineage

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file finds the outboxes of the database's other connectors, whose payloads do not belong in a table's topic.

// outboxLikeSQL lists the tables that a publication has as it would have an outbox, with their columns.
const outboxLikeSQL = `
SELECT c.oid, array(SELECT attname::text FROM pg_catalog.pg_attribute
                     WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
  FROM pg_catalog.pg_publication p JOIN pg_catalog.pg_publication_rel r ON r.prpubid = p.oid
  JOIN pg_catalog.pg_class c ON c.oid = r.prrelid
 WHERE p.pubname = $1 AND (NOT p.pubupdate OR c.relkind = 'p')`

// foreignRoute is the part of another connector's recorded route that names its tables.
type foreignRoute struct {
	Outbox string `json:"outbox"`
	Former bool   `json:"former"`
}

// readSenders returns forest.senders.
func (f forest) readSenders(
	ctx context.Context, conn *replication.Conn, claims replication.Claims,
) (map[uint32]string, error) {
	self := claims.Self
	others := slices.DeleteFunc(claims.List, func(c replication.Claim) bool {
		return c.Owner.IsZero() || c.Owner.Connector == self.Connector || c.Owner.Slot == self.Slot
	})
	senders, recorded := map[uint32]string{}, map[replication.Owner]bool{}
	for _, claim := range others {
		routes, found := ParseRouteNote[foreignRoute](claim.Comment)
		recorded[claim.Owner] = recorded[claim.Owner] || found
		for _, route := range routes {
			for oid, b := range f.tables {
				if !route.Former && glob.Covers(route.Outbox, b.String()) {
					senders[oid] = claim.Owner.Connector
				}
			}
		}
	}
	for _, claim := range others {
		if recorded[claim.Owner] {
			continue
		}
		if err := f.guessOutboxes(ctx, conn, claim, senders); err != nil {
			return nil, fmt.Errorf("list the outboxes of connector %s: %w", claim.Owner.Connector, err)
		}
	}
	return senders, nil
}

// guessOutboxes is for a connector between its script and its first start. Keyless and partitioned tables are published
// like outboxes, so names must decide.
func (f forest) guessOutboxes(
	ctx context.Context, conn *replication.Conn, claim replication.Claim, senders map[uint32]string,
) error {
	var s shape
	rows := postgres.Query(ctx, conn, outboxLikeSQL, claim.Publication)
	_, err := pgx.ForEachRow(rows, []any{&s.oid, &s.columns}, func() error {
		s.table = f.tables[s.oid]
		if s.looksLikeOutbox() {
			senders[s.oid] = claim.Owner.Connector
		}
		return nil
	})
	return err
}

// HasOtherSender reports whether a table is the outbox of another connector.
func (t *Tracker) HasOtherSender(oid uint32) bool { return t.load().senders[oid] != "" }

// OtherSender returns the connector whose outbox a table is, if this one captures it through a pattern alone.
func (t *Tracker) OtherSender(oid uint32) string {
	f := t.load()
	if f.senders[oid] == "" || !t.rules.leavesOpen(f.tables[oid]) {
		return ""
	}
	return f.senders[oid]
}
