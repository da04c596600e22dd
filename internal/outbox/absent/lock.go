package absent

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/replication"
)

// lockPoll separates the attempts of Lock. A statement that waits would keep its snapshot, and hold back VACUUM.
const lockPoll = 200 * time.Millisecond

// Lock waits for the other commands that send late events of the connector with a slot. onWait is called at most once.
// The lock has its own connection to the primary, because a standby has other advisory locks.
func Lock(ctx context.Context, primary replication.Connector, slot string, onWait func()) (unlock func(), _ error) {
	conn, err := primary(ctx)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = conn.Close(context.WithoutCancel(ctx)) } // the lock also ends with a broken connection
	if err := awaitLock(ctx, conn, slot, onWait); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

func awaitLock(ctx context.Context, conn *replication.Conn, slot string, onWait func()) error {
	for first := true; ; first = false {
		var locked bool
		err := conn.QueryRow(ctx, "SELECT pg_catalog.pg_try_advisory_lock(pg_catalog.hashtextextended($1, 0))",
			"walrelay absent events "+slot).Scan(&locked)
		if err != nil {
			return fmt.Errorf("wait for other commands that send events: %w", err)
		}
		if locked {
			return nil
		}
		if first {
			onWait()
		}
		if err := connect.Sleep(ctx, lockPoll); err != nil {
			return err
		}
	}
}
