package replication

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Commits is what one query shows about the commits that may wait for a synchronous standby.
type Commits struct {
	Standbys string         // synchronous_standby_names; empty on a server in recovery, where nothing commits
	Snapshot string         // pg_current_snapshot()
	Bound    checkpoint.XID // see RunningBound
}

// ReadCommits needs no rights, and consumes no xid.
func ReadCommits(ctx context.Context, conn *pgx.Conn) (c Commits, err error) {
	var next nextXID
	err = postgres.QueryRow(ctx, conn, `SELECT `+nextXIDSQL+`, pg_catalog.pg_current_snapshot()::text,
       CASE WHEN pg_catalog.pg_is_in_recovery() THEN ''
            ELSE pg_catalog.current_setting('synchronous_standby_names') END`).
		Scan(&next.age, scanXID(&next.near), &c.Snapshot, &c.Standbys)
	if err != nil {
		return c, fmt.Errorf("check whether commits wait for a synchronous standby: %w", err)
	}
	c.Bound = next.xid()
	return c, nil
}

// WaitFor reports whether a walsender with this application_name can count as a synchronous standby.
func (c Commits) WaitFor(appName string) bool { return waitsFor(c.Standbys, appName) }

// waitsFor reports whether a value of synchronous_standby_names matches an application_name. The value is a list of
// names, optionally inside FIRST n (…), ANY n (…) or n (…). * matches every name. Names are case-insensitive and
// may be double-quoted.
func waitsFor(value, appName string) bool {
	if head, rest, ok := strings.Cut(value, "("); ok && !strings.Contains(head, `"`) {
		value = strings.TrimSuffix(strings.TrimSpace(rest), ")")
	}
	quoted := false
	for _, name := range strings.FieldsFunc(value, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return r == ',' && !quoted
	}) {
		name = strings.TrimSpace(name)
		if name == "*" || strings.EqualFold(strings.ReplaceAll(strings.Trim(name, `"`), `""`, `"`), appName) {
			return true
		}
	}
	return false
}
