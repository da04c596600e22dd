package outbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

// Copies looks for pending rows that the transaction which named the table has written before publishing it. In a table
// that replaces an outbox, they are probably copies. It returns the query that lists them, or "".
func (t *Table) Copies(ctx context.Context, conn *replication.Conn) (query string, err error) {
	// A table's row type changes with its name, and not with its grants or indexes. The guard publishes in a
	// subtransaction, whose xid does not show its parent. But it continues the parent's command ids, and those of a
	// later transaction begin at 0.
	var migration string
	var published *int64
	err = conn.QueryRow(ctx, `
SELECT y.xmin::text, (SELECT pg_catalog.max(r.cmin::text::int8) FROM pg_catalog.pg_publication_rel r
                       WHERE r.prrelid = c.oid AND r.cmin::text::int8 > y.cmin::text::int8)
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_type y ON y.oid = c.reltype WHERE c.oid = $1`,
		t.OID).Scan(&migration, &published)
	if errors.Is(err, pgx.ErrNoRows) { // dropped concurrently
		return "", nil
	} else if err != nil {
		return "", fmt.Errorf("look up the transaction that named %s: %w", t, err)
	}
	copied := fmt.Sprintf("xmin = '%s'", migration)
	if published != nil {
		copied += fmt.Sprintf(" AND cmin::text::int8 < %d", *published)
	}
	var found bool
	sql := "SELECT EXISTS (SELECT FROM " + t.SQL() + " t WHERE (" + t.NotPublished() + ") AND " + copied + ")"
	if err := conn.QueryRow(ctx, sql).Scan(&found); err != nil {
		return "", fmt.Errorf("look for copied rows in %s: %w", t, err)
	}
	if !found {
		return "", nil
	}
	return t.listPending(copied), nil
}

// MayHaveCopies reports whether a table that replaces the outbox with the OID old may have pending copies of its rows.
// Unlike Copies, it covers those of other transactions, and can mistake a new event for one.
func (t *Table) MayHaveCopies(ctx context.Context, conn *replication.Conn, old uint32) (bool, error) {
	if query, err := t.Copies(ctx, conn); query != "" || err != nil {
		return query != "", err
	}
	early := fmt.Sprintf(`SELECT FROM %s t WHERE (%s) AND pg_catalog.age(t.xmin) >
 ALL (SELECT pg_catalog.age(r.xmin) FROM pg_catalog.pg_publication_rel r WHERE r.prrelid = %d)`,
		t.SQL(), t.NotPublished(), t.OID)
	var found bool
	var oldName *string
	err := conn.QueryRow(ctx, "SELECT EXISTS ("+early+"), "+
		"(SELECT oid::pg_catalog.regclass::text FROM pg_catalog.pg_class WHERE oid = $1)", old).Scan(&found, &oldName)
	if err != nil {
		return false, fmt.Errorf("look for early rows in %s: %w", t, err)
	}
	keepsOriginals := oldName != nil && t.After != connector.AfterDelete && t.EventID != ""
	if !found || !keepsOriginals {
		return found, nil
	}
	// A writer that has waited for the migration's lock has an early xid too. But the old table lacks its event.
	id := pgx.Identifier{t.EventID}.Sanitize()
	results, err := replication.TextResults(ctx, conn, "SET LOCAL statement_timeout = '2s'",
		fmt.Sprintf("%s AND EXISTS (SELECT FROM %s o WHERE o.%s = t.%[3]s) LIMIT 1", early, *oldName, id))
	if replication.IsServer(err) && !conn.IsClosed() { // the old table is large, unreadable, or has other columns
		return true, nil
	} else if err != nil {
		return false, fmt.Errorf("compare the early rows of %s with %s: %w", t, *oldName, err)
	}
	return len(results[1]) > 0, nil
}
