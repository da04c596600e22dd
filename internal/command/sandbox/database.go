package sandbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/replication"
)

// databaseTimeout limits the work on one connection.
const databaseTimeout = 30 * time.Second

const codeInvalidPassword = "28P01"

// withDatabase calls f with a new connection. One that stays open would block the application's DROP DATABASE.
func (s *servers) withDatabase(ctx context.Context, f func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	conn, err := replication.Connect(ctx, s.dsn, "walrelay dev")
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, conn), conn.Close(ctx))
}

// useDatabase uses the developer's database instead of a temporary one.
func (s *servers) useDatabase(ctx context.Context, dsn string) error {
	s.dsn = dsn
	err := s.withDatabase(ctx, refuseOtherConnectors)
	if replication.HasCode(err, codeInvalidPassword) {
		return fmt.Errorf("--dsn: %w; dev ignores PGPASSWORD, so put the password into --dsn or ~/.pgpass", err)
	} else if err != nil {
		return fmt.Errorf("--dsn: %w", err)
	}
	return nil
}

// refuseOtherConnectors looks for the traces of any connector. One that polls has only sessions, and one that streams
// from a standby only publications.
func refuseOtherConnectors(ctx context.Context, conn *pgx.Conn) error {
	var found []string
	err := conn.QueryRow(ctx, `SELECT ARRAY(
SELECT 'slot ' || slot_name FROM pg_catalog.pg_replication_slots WHERE database = current_database()
 UNION SELECT 'session ' || application_name FROM pg_catalog.pg_stat_activity
 WHERE datname = current_database() AND starts_with(application_name, 'walrelay_') ORDER BY 1)`).Scan(&found)
	if err != nil {
		return fmt.Errorf("look for other connectors: %w", err)
	}
	claims, err := replication.ReadClaims(ctx, conn, replication.Owner{})
	if err != nil {
		return err
	}
	for _, claim := range claims.List {
		if !claim.Owner.IsZero() {
			found = append(found, "publication "+claim.Publication)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return &checkpoint.Refusal{
		What: "the database has another connector: " + strings.Join(found, ", "),
		Risk: "that connector would send your test data, and walrelay dev could mark or delete its events",
		Remedy: "use a database of your own; if a walrelay dev was killed, see " +
			"docs/reference/commands.md#use-your-own-database",
	}
}

// close stops the connector, and removes its traces from the developer's database.
func (v *supervisor) close(ctx context.Context) error {
	stopErr := v.stop()
	if v.o.DSN == "" {
		return stopErr
	}
	err := v.servers.withDatabase(context.WithoutCancel(ctx), v.dropSlotsAndPublications)
	if err != nil {
		err = fmt.Errorf("clean up: %w; drop the slots whose names begin with %s, and the publications %s",
			err, v.slot, strings.Join(publicationsOf(v.publication), " and "))
	}
	return errors.Join(stopErr, err)
}

// dropSlotsAndPublications removes those of this run. Package reset would refuse in the states that tests cause, such
// as a hidden column that waits for a decision.
func (v *supervisor) dropSlotsAndPublications(ctx context.Context, conn *pgx.Conn) error {
	if v.slot == "" {
		return nil
	}
	for _, slot := range []string{replication.AnchorName(v.slot), v.slot} {
		err := replication.DropSlot(ctx, conn, slot)
		// A walsender outlives its connector, and for long if it waits for a transaction to create the slot.
		for replication.HasCode(err, replication.CodeObjectInUse) {
			if _, err := replication.TerminateHolder(ctx, conn, slot); err != nil {
				return err
			}
			err = errors.Join(connect.Sleep(ctx, retryInterval), replication.DropSlot(ctx, conn, slot))
		}
		if err != nil {
			return err
		}
	}
	return replication.DropPublications(ctx, conn, publicationsOf(v.publication)...)
}
