package verify

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// visibilityBound is an end-of-WAL position and the transactions that were running just after it was read. Every
// commit of this database below lsn is visible once all of those have ended: a transaction writes its commit record
// while it still counts as running, so it is either among them or had already ended. This decides the visibility of
// records without an xid.
type visibilityBound struct {
	lsn     checkpoint.LSN
	running []uint32
}

// runningSQL lists the running xids, but for the transactions in an array and their subtransactions. A transaction holds
// the lock on its own id for longer than it counts as running.
const runningSQL = `
WITH held AS MATERIALIZED (SELECT transactionid, virtualtransaction FROM pg_catalog.pg_locks
                            WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock' AND granted)
SELECT ARRAY(SELECT transactionid::text::pg_catalog.oid FROM held
              WHERE virtualtransaction NOT IN (SELECT virtualtransaction FROM held WHERE transactionid = ANY (%s)))`

// Running implements Database. As for replication.HorizonReached, the transactions of other databases do not count.
func (d database) Running(ctx context.Context) (end checkpoint.LSN, running []uint32, err error) {
	var lsn string
	if err = d.QueryRow(ctx, "SELECT "+catalogsql.WALEnd+"::text").Scan(&lsn); err == nil {
		end, err = checkpoint.ParseLSN(lsn)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("look up the end of the WAL: %w", err)
	}
	err = d.QueryRow(ctx, fmt.Sprintf(runningSQL, catalogsql.OtherDatabasesXIDs)).Scan(&running)
	if replication.HasCode(err, replication.CodeInsufficientPrivilege) { // without the views, the whole cluster counts
		err = d.QueryRow(ctx, fmt.Sprintf(runningSQL, "'{}'")).Scan(&running)
	}
	if err != nil {
		return 0, nil, fmt.Errorf("list running transactions: %w", err)
	}
	return end, running, nil
}

// visibleIn reports whether a later snapshot is certain to see every commit below h.lsn.
func (h *visibilityBound) visibleIn(s snapshot.MVCC) bool {
	for _, xid := range h.running {
		// pg_locks has 32-bit xids. Extend them to 64 bits relative to a newer xid.
		if !s.Sees(s.Xmax + checkpoint.XID(int64(int32(xid-uint32(s.Xmax))))) {
			return false
		}
	}
	return true
}
