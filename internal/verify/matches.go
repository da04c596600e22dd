package verify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/capture/repair"
	"github.com/walrelay/walrelay/replication"
)

const (
	// matchMemory is small, because the connector shares it.
	matchMemory = 64 << 20
	// matchTimeout is how long the connector may need to catch up. A re-read would not be delivered any sooner.
	matchTimeout = 6 * time.Hour
	// lockPoll is about how long DDL, and the application behind it, waits for a comparison to give way.
	lockPoll = 100 * time.Millisecond
)

// Matches is the repair.Compare of the running connector. Duplicate records do not count, because a re-read would not
// remove them.
func (o Options) Matches(ctx context.Context, table string) (bool, error) {
	conn, err := o.ConnectPrimary(ctx)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancel(ctx)
	watched := make(chan error, 1)
	go func() {
		defer cancel()
		watched <- watchLocks(ctx, conn, table)
	}()
	equal, err := o.Equal(ctx, table)
	interrupted := ctx.Err() != nil
	cancel()
	cause := <-watched
	_ = conn.Close(context.WithoutCancel(ctx)) // best effort
	if err != nil && interrupted {
		return false, cause
	}
	return equal, err
}

// Equal is Matches without giving way to DDL.
func (o Options) Equal(ctx context.Context, table string) (bool, error) {
	o.Tables, o.Memory, o.Timeout, o.forConnector = []string{table}, matchMemory, matchTimeout, true
	report, err := Run(ctx, o)
	if err != nil {
		return false, err
	}
	r := report.Tables[0]
	if r.Refused != "" {
		return false, errors.New(r.Refused)
	}
	if r.Incomplete != "" {
		return false, errors.New(r.Incomplete)
	}
	if r.Kind == KindOutbox && r.unverified > 0 { // a row without an event may be one of those in doubt
		return false, nil
	}
	return r.Missing+r.Extra+r.Differing+r.Unreadable == 0, nil
}

// watchLocks returns repair.ErrTableWanted once a session waits for an exclusive lock on a table, its partitions or
// their indexes. A comparison reads the table in one transaction, and must not hold up the next step of a migration.
func watchLocks(ctx context.Context, conn *replication.Conn, table string) error {
	oids, err := replication.Named(ctx, conn, []string{table})
	for waits := false; err == nil; {
		err = conn.QueryRow(ctx, `
SELECT EXISTS (
  SELECT FROM pg_catalog.pg_locks l LEFT JOIN pg_catalog.pg_index i ON i.indexrelid = l.relation
   WHERE NOT l.granted AND l.mode = 'AccessExclusiveLock'
     AND l.database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
     AND coalesce(i.indrelid, l.relation) IN (
       SELECT $1::oid UNION SELECT relid::oid FROM `+replication.PartitionTreeSQL("$1::oid")+` t))`,
			oids[table]).Scan(&waits)
		if waits {
			return repair.ErrTableWanted
		}
		if err == nil {
			err = connect.Sleep(ctx, lockPoll)
		}
	}
	return fmt.Errorf("watch the locks on %s: %w", table, err)
}
