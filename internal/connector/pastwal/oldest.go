package pastwal

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// oldestSQL selects the oldest transaction below an xid. One in any database holds a slot's restart_lsn back.
const oldestSQL = `
SELECT pid, gid, below, since, state, usename, datname
  FROM (SELECT pid, '' AS gid, backend_xid AS xid, xact_start AS since, coalesce(state, '') AS state,
               coalesce(usename::text, '') AS usename, coalesce(datname::text, '') AS datname
          FROM pg_catalog.pg_stat_activity
        UNION ALL
        SELECT 0, gid, transaction, prepared, 'prepared', owner::text, database::text
          FROM pg_catalog.pg_prepared_xacts) t,
       LATERAL (SELECT pg_catalog.age(xid) - pg_catalog.age($1::text::pg_catalog.xid) AS below) b
 WHERE below > 0 ORDER BY below DESC LIMIT 1`

// OldestTransaction returns the cluster's oldest open transaction below bound, or nil if the role can see none.
func OldestTransaction(
	ctx context.Context, conn *replication.Conn, bound checkpoint.XID,
) (*replication.RunningTransaction, error) {
	var t replication.RunningTransaction
	var below uint32
	var since pgtype.Timestamptz
	err := conn.QueryRow(ctx, oldestSQL, fmt.Sprint(uint32(bound))).
		Scan(&t.PID, &t.GID, &below, &since, &t.State, &t.User, &t.Database)
	switch {
	case errors.Is(err, pgx.ErrNoRows), replication.HasCode(err, replication.CodeInsufficientPrivilege):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("find the oldest open transaction: %w", err)
	}
	t.XID, t.Since = bound-checkpoint.XID(below), since.Time
	return &t, nil
}
