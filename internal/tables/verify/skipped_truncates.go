package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// skippedTruncates tells a lost delete from a row that a skipped truncate has left on purpose. A truncate is ruled out
// for a record if both of these hold:
//
//  1. The table has no partitions, no former children, and still its first file. TRUNCATE and a rewrite replace that.
//  2. The record is a row of this table, and not of an earlier one with its name, as before a swap or a restore.
//
// It is nil unless truncates are skipped. The zero value has no evidence.
type skippedTruncates struct {
	named   uint32         // the transaction that gave the table its name; 0 unless rule 1 holds
	since   checkpoint.LSN // the stream has had the table under that name from here on; 0 if unknown
	cluster time.Time      // when the cluster was created; the xids and LSNs of older records are another cluster's
	reread  checkpoint.LSN // earlier records do not count
	// doubted has, for each partition, the offset after the last row for which rule 2 is not proved.
	doubted fold.Offsets
}

// namedSQL uses the table's row type, which is written when the table is created, renamed or given to another owner.
const namedSQL = `
SELECT t.xmin FROM pg_catalog.pg_class c JOIN pg_catalog.pg_type t ON t.oid = c.reltype
 WHERE c.oid = $1 AND c.relkind = 'r' AND c.relfilenode = c.oid`

// readTruncates must follow the table's last snapshot, and precede the read of its topic.
func (c *tablePass) readTruncates(ctx context.Context) error {
	if c.table.Outbox || !slices.Contains(c.o.Router.Skip, replication.OpTruncate) {
		return nil
	}
	t := &skippedTruncates{doubted: fold.Offsets{}}
	c.comparison.truncates = t
	cp, err := c.checkpoint(ctx)
	if err != nil || c.o.Simulated != nil {
		return err
	}
	if cp.Bindings != nil && len(c.formerChildren(cp.Bindings.Children)) > 0 {
		return nil
	}
	id, err := strconv.ParseUint(cp.Source.SystemID, 10, 64)
	if err != nil {
		return fmt.Errorf("parse the checkpoint's system identifier: %w", err)
	}
	t.cluster = time.Unix(int64(id>>32), 0) // initdb puts the time into the upper half
	if c.member.OID == c.table.OID {
		t.since = c.member.Since
	}
	// With this setting a re-read deletes no keys, as after a change of source.rows. Unless an operator has asked, those
	// keys must neither raise an alert nor be deleted. Only Since shows a re-read that had no row to send.
	if c.audit != nil && !c.audit.task.Strict {
		t.reread = max(c.member.ReadAt, c.member.Since)
	}
	if err := postgres.QueryRow(ctx, c.conn, namedSQL, c.table.OID).Scan(&t.named); !errors.Is(err, pgx.ErrNoRows) && err != nil {
		return fmt.Errorf("look for truncates of %s: %w", c.table, err)
	}
	return nil
}

// observe must see each row in the topic that is older than the snapshot. foreign means that the record names another
// table, or that the server has lost its transaction.
func (t *skippedTruncates) observe(x *change, e *fold.Envelope, written time.Time, foreign bool) {
	byXID := e.HasXID && int32(uint32(e.XID)-t.named) > 0 // Debezium's txId has 32 bits
	byPosition := !e.HasXID && x.flags&flagNoPosition == 0 && t.since != 0 && x.order.commit >= t.since
	proved := byXID || byPosition
	if !proved || foreign || written.Before(t.cluster) || x.order.commit < t.reread {
		t.doubted[x.order.partition] = x.order.offset + 1
	}
}

// mayBeTruncated reports whether a skipped truncate may have left the row of any of these records, and counts it if so.
func (c *comparison) mayBeTruncated(w *worker, changes []change) bool {
	t := c.truncates
	if t == nil || slices.Contains(c.expected, kindExtra) { // another skipped operation explains the row
		return false
	}
	doubted := func(x change) bool { return x.order.offset < t.doubted[x.order.partition] }
	if t.named != 0 && !slices.ContainsFunc(changes, doubted) {
		return false
	}
	w.report.truncatable++
	return true
}
