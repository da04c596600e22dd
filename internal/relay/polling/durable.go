package polling

import (
	"context"
	"fmt"
	"slices"
)

// flushingCommitSQL commits and waits for the disk. A setting that also waits for a standby is kept.
const flushingCommitSQL = `SELECT pg_catalog.set_config('synchronous_commit', 'local', true)
 WHERE pg_catalog.current_setting('synchronous_commit') = 'off'; COMMIT`

// durableRows is the result of a round's first transaction.
type durableRows struct {
	shards  []int64      // that no other instance held
	pending int          // the number of rows listed in these shards
	rows    map[row]bool // the listed rows, if their commits are known to be on disk
}

// makeDurable lists the shards' pending rows, and makes the server flush their commits. With synchronous_commit = off,
// a row is visible while a crash can still undo it.
//
// A synchronous commit flushes all WAL before it, but only if its transaction has written WAL. Locking one row does
// that, and needs no further privilege. Waiting for a WAL position would not do: nobody flushes the last records of an
// open transaction, and Aurora's positions may not be comparable (see catalogsql.WALEnd).
func (s *session) makeDurable(ctx context.Context, t *table, wanted []int64) (durableRows, error) {
	locked, listed, err := s.begin(ctx, t, wanted)
	if err != nil {
		return durableRows{}, err
	}
	wroteWAL, err := s.lockOneRow(ctx, t, locked, listed)
	if err != nil {
		return durableRows{}, err
	}
	if err := s.conn.PgConn().Exec(ctx, flushingCommitSQL).Close(); err != nil {
		return durableRows{}, fmt.Errorf("flush the commits of pending rows of %s: %w", t.name(), err)
	}
	d := durableRows{shards: locked, pending: len(listed), rows: make(map[row]bool, len(listed))}
	if wroteWAL {
		for _, r := range listed {
			d.rows[r.row] = true
		}
	}
	return d, nil
}

// lockOneRow locks one of the listed rows. It returns false if other sessions have locked or changed them all.
func (s *session) lockOneRow(ctx context.Context, t *table, locked []int64, listed []listedRow) (bool, error) {
	for chunk := range slices.Chunk(listed, maxChunk) {
		ctids, oids := locations(chunk)
		found, err := s.query(ctx, t.lockRowSQL, ctids, oids, numbers(locked))
		if err != nil {
			return false, fmt.Errorf("lock a pending row of %s: %w", t.name(), err)
		}
		if len(found) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// filter returns the rows that may be published, and the keys with a row that is not known to be durable. Later rows
// of such a key are left out too, so that they do not overtake it.
func (d durableRows) filter(listed []listedRow) (ready []listedRow, waiting map[int64]bool) {
	waiting = map[int64]bool{}
	for _, r := range listed {
		if !d.rows[r.row] {
			waiting[r.key] = true
		}
		if !waiting[r.key] {
			ready = append(ready, r)
		}
	}
	return ready, waiting
}
