package guard

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/replication"
)

// MissingRoles returns the roles whose rights the owner of the installed guard lacks. Only its owner
// may alter a table or a publication, and a managed service's administrator is no superuser.
func (g Guard) MissingRoles(ctx context.Context, conn *replication.Conn, tables []uint32) (roles []string, err error) {
	err = conn.QueryRow(ctx, `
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
