package check

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/snapshot"
)

// checkReplica checks the server of snapshot.dsn.
func (d *database) checkReplica(ctx context.Context) error {
	spec := d.o.Spec
	spec.AppName += "_check"
	open := spec.Replica()
	if open == nil {
		return nil
	}
	o := snapshot.ReaderOptions{Connect: spec.ConnectPrimary, Replica: open, Source: d.facts.Database}
	if err := snapshot.VerifyReplica(ctx, o); err != nil {
		return err
	}
	conn, err := open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }() // nothing was written
	var feedback, paused bool
	var senders int // that are free, or taken by readers
	const sql = `SELECT pg_catalog.current_setting('hot_standby_feedback')::bool, pg_catalog.pg_is_wal_replay_paused(),
       pg_catalog.current_setting('max_wal_senders')::int - count(*)
  FROM pg_catalog.pg_stat_replication WHERE application_name NOT LIKE '% snapshot'`
	if err := conn.QueryRow(ctx, sql).Scan(&feedback, &paused, &senders); err != nil {
		return fmt.Errorf("read the settings at snapshot.dsn: %w", err)
	}
	d.add("replica-usable", OK, "snapshot.dsn leads to a replica of this database")
	if readers := spec.Snapshot.Readers; readers > senders {
		d.add("replica-walsenders-too-few", Warning,
			"%d walsenders are free at snapshot.dsn, and each of the %d readers needs one: reads will be "+
				"very slow", senders, readers).Remedy = "lower snapshot.readers, or raise max_wal_senders on the replica"
	}
	if paused {
		d.add("replica-paused", Warning, "replay is paused at snapshot.dsn, so reads will wait").
			Remedy = "on the replica: SELECT pg_wal_replay_resume()"
	}
	if !feedback {
		d.add("replica-feedback-off", Warning,
			"hot_standby_feedback is off at snapshot.dsn: vacuum can cancel a long read, and a table without "+
				"a key then starts over").suggestSetting("on the replica: ", "hot_standby_feedback", "on")
	}
	return nil
}
