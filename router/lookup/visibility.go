package lookup

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// DDLTimeout bounds the wait for one transaction. Its synchronous standby may be down.
	DDLTimeout = 10 * time.Second
	// DDLPoll is the pause between two queries of that wait.
	DDLPoll = 10 * time.Millisecond
)

// WaitForDDL waits until the catalog shows what transaction xid, which the stream is sending, did to a table.
// It returns false if the transaction is still not visible after DDLTimeout.
func (l *Lookup) WaitForDDL(table uint32, xid checkpoint.XID) (visible bool, err error) {
	if xid < l.horizon { // as throughout a backlog
		return true, nil
	}
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	for {
		pending, horizon, err := replication.DDLPending(ctx, l.conn, table, xid)
		if err != nil {
			return false, err
		}
		l.horizon = horizon
		if !pending {
			return true, nil
		}
		if l.pendingXID != xid {
			l.pendingXID, l.pendingSince = xid, time.Now()
		}
		if time.Since(l.pendingSince) >= DDLTimeout {
			return false, nil
		}
		time.Sleep(DDLPoll)
	}
}

// AwaitVisible returns a snapshot that sees a streamed transaction. The stream has its commit a moment earlier.
func AwaitVisible(
	ctx context.Context, current func(context.Context) (snapshot.MVCC, error), xid checkpoint.XID, wait time.Duration,
) (snapshot.MVCC, error) {
	for began := time.Now(); ; time.Sleep(min(time.Since(began), DDLPoll)) {
		now, err := current(ctx)
		if err != nil || now.Sees(xid) {
			return now, err
		}
		if time.Since(began) > wait {
			return now, fmt.Errorf("wait until transaction %d is visible: %w", xid, context.DeadlineExceeded)
		}
	}
}
