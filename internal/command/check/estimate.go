package check

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/relay/anchor"
)

const (
	// The assumed speed is well below the benchmark's, whose table is cached and whose broker is local.
	assumedRows, assumedBytes = 100_000, 50 << 20 // per second
	// envelopeBytes is what a plain JSON record has besides its columns: envelope, key and position header.
	envelopeBytes = 280
	// slotDelay is how far a slot's restart_lsn trails a stream that keeps up. It moves in steps of 15 seconds.
	slotDelay = time.Minute
)

// Estimate predicts the reads that are still to come, from the server's statistics.
type Estimate struct {
	Rows    int64   `json:"rows"`
	Read    int64   `json:"bytes_read"`
	Written int64   `json:"bytes_written"` // as plain JSON, before compression
	Seconds float64 `json:"seconds"`
	Rate    int64   `json:"assumed_rows_per_second"`
	// WAL is what the slots retain meanwhile, or nil if the server has no statistics for that.
	WAL *int64 `json:"retained_wal_bytes"`
}

// sizesSQL sums up tables by their leaves. It scales the row count to the current size, as the planner does.
// Without the OFFSET, each use of a column of s would measure the files again.
const sizesSQL = `
SELECT coalesce(sum(n), 0)::int8, coalesce(sum(bytes), 0)::int8, coalesce(sum(bytes + n * (names + $2)), 0)::int8
  FROM pg_catalog.pg_class c, pg_catalog.pg_relation_size(c.oid) heap, LATERAL (
       SELECT heap + coalesce(pg_catalog.pg_relation_size(nullif(c.reltoastrelid, 0)), 0) AS bytes,
              CASE WHEN c.relpages > 0 AND c.reltuples > 0
                   THEN c.reltuples::float8 / c.relpages * heap / pg_catalog.current_setting('block_size')::int
                   ELSE pg_catalog.pg_stat_get_live_tuples(c.oid) END AS n,
              (SELECT coalesce(sum(length(attname) + 4), 0) FROM pg_catalog.pg_attribute
                WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS names OFFSET 0) s
 WHERE c.relkind = 'r' AND c.oid IN (
       SELECT unnest($1::oid[]) UNION SELECT p.relid FROM unnest($1::oid[]) t, pg_catalog.pg_partition_tree(t) p)`

// walRateSQL returns the server's average in bytes per second. A standby does not count the WAL that it receives,
// and Aurora refuses the view.
const walRateSQL = `
SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery()
            THEN wal_bytes / nullif(extract(epoch FROM now() - stats_reset), 0) END::float8 FROM pg_catalog.pg_stat_wal`

// estimate predicts the read of tables, which include outboxes. It returns nil if they are empty.
func (d *database) estimate(ctx context.Context, tables, outboxes []uint32) (*Estimate, error) {
	var all, backlog Estimate
	for e, oids := range map[*Estimate][]uint32{&all: tables, &backlog: outboxes} {
		sizes := postgres.QueryRow(ctx, d.conn, sizesSQL, oids, envelopeBytes)
		if err := sizes.Scan(&e.Rows, &e.Read, &e.Written); err != nil {
			return nil, err
		}
		e.setDuration(int64(d.o.Survey.Snapshot.MaxRate))
	}
	var walRate *float64
	if _, err := postgres.Optional(ctx, d.conn, walRateSQL, nil, &walRate); err != nil || all.Read == 0 {
		return nil, err
	}
	if walRate != nil {
		all.WAL = new(retainedWAL(*walRate, all.Seconds, backlog.Seconds, d.o.Anchor))
	}
	return &all, nil
}

func (e *Estimate) setDuration(maxRate int64) {
	if e.Rate = assumedRows; maxRate > 0 {
		e.Rate = min(e.Rate, maxRate)
	}
	e.Seconds = max(float64(e.Rows)/float64(e.Rate), float64(e.Read)/assumedBytes)
}

// retainedWAL predicts the WAL that is kept during a read of so many seconds. The stream runs beside the read of a
// table, so only an outbox's backlog holds the slot back. The anchor slot trails by its own limits.
func retainedWAL(bytesPerSecond, read, backlog float64, a anchor.Retention) int64 {
	slot := int64(bytesPerSecond * (backlog + slotDelay.Seconds()))
	return max(slot, min(a.WAL, int64(bytesPerSecond*min(read, a.Time.Seconds()))))
}

// lines formats the estimate for the summary.
func (e *Estimate) lines() (size, duration string) {
	wal := "an unknown amount"
	if e.WAL != nil {
		wal = wording.Bytes(*e.WAL)
	}
	return fmt.Sprintf("reads about %d rows in %s, and writes %s before compression",
			e.Rows, wording.Bytes(e.Read), wording.Bytes(e.Written)),
		fmt.Sprintf("takes %s at up to %d rows/s and %s/s, and retains %s of WAL meanwhile",
			wording.Duration(time.Duration(max(e.Seconds, 1))*time.Second), e.Rate, wording.Bytes(assumedBytes), wal)
}
