package polling

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

const (
	maxChunk = 2000 // rows per read
	// Long values are stored compressed, by a factor of up to 90. initialRatio is the assumed factor until rows
	// were read, and minRatio the lowest estimate afterwards.
	initialRatio, minRatio = 32, 8
)

// listedRow is a pending row that was not read yet.
type listedRow struct {
	row
	key   int64 // the hash of its key
	bytes int   // stored size
}

// row identifies a row version by its location and its transaction. The location alone can be reused between two
// statements.
type row struct{ table, ctid, xmin string }

// lockedRow is a row that is locked and in the batch.
type lockedRow struct {
	row
	dead bool // its record is a dead letter
}

// list returns the shards' pending rows in order. It must be a separate statement after the locks are taken, so
// that its snapshot includes what the previous holder committed.
func (s *session) list(ctx context.Context, t *table, locked []int64) ([]listedRow, error) {
	if len(locked) == 0 {
		return nil, nil
	}
	rows, err := s.query(ctx, t.listSQL, numbers(locked), numbers(t.held))
	if err != nil {
		return nil, fmt.Errorf("list pending rows of %s: %w", t.name(), err)
	}
	listed := make([]listedRow, len(rows))
	for i, r := range rows {
		key, err1 := strconv.ParseInt(string(r[3]), 10, 64)
		bytes, err2 := strconv.Atoi(string(r[4]))
		if err := errors.Join(err1, err2); err != nil {
			return nil, err
		}
		listed[i] = listedRow{row{string(r[0]), string(r[1]), string(r[2])}, key, bytes}
	}
	return listed, nil
}

// checkUnaltered verifies that the table's definition is unchanged. list has locked the table, so it cannot be
// altered until the transaction ends.
func (s *session) checkUnaltered(ctx context.Context, t *table) error {
	now, err := replication.Describe(ctx, s.conn, []uint32{t.relation.OID})
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(now[t.relation.OID], t.relation) {
		return fmt.Errorf("%w: %s", errAltered, t.name())
	}
	return nil
}

// read locks the listed rows and routes them until the batch is full. It returns the rows in the batch and the keys
// with a row that could not be locked. If a row cannot be routed, the batch holds the preceding rows.
func (s *session) read(
	ctx context.Context, t *table, locked []int64, listed []listedRow,
) (rows []lockedRow, held map[int64]bool, err error) {
	s.batch.Reset()
	s.topicTime = 0
	held = map[int64]bool{}
	for len(listed) > 0 && !s.batch.Full() && err == nil {
		room := float64(max(s.p.o.Limits.Bytes-s.batch.Bytes(), 0))
		n, stored := 1, listed[0].bytes
		for n < min(len(listed), maxChunk) && float64(stored+listed[n].bytes)*t.ratio <= room {
			stored += listed[n].bytes
			n++
		}
		var bytes int
		rows, bytes, err = s.readChunk(ctx, t, locked, listed[:n], held, rows)
		listed = listed[n:]
		if bytes > 0 {
			t.ratio = max(float64(bytes)/float64(stored), minRatio)
		}
	}
	if s.batch.Records() > 0 {
		s.batch.Advance(checkpoint.Position{}, false)
	}
	return rows, held, err
}

func (s *session) readChunk(
	ctx context.Context, t *table, locked []int64, chunk []listedRow, held map[int64]bool, rows []lockedRow,
) ([]lockedRow, int, error) {
	ctids, oids := locations(chunk)
	found, err := s.query(ctx, t.readSQL, ctids, oids, numbers(locked))
	if err != nil {
		return rows, 0, fmt.Errorf("read pending rows of %s: %w", t.name(), err)
	}
	byPlace := make(map[row][][]byte, len(found))
	bytes := 0
	for _, r := range found {
		byPlace[row{string(r[0]), string(r[1]), string(r[2])}] = r[3:]
		for _, v := range r {
			bytes += len(v)
		}
	}
	c := replication.Change{Op: replication.OpRead, Relation: t.relation, Read: &replication.ReadPoint{}}
	for _, h := range chunk {
		if s.batch.Full() {
			break // the rows were larger than estimated
		}
		values, ok := byPlace[h.row]
		if !ok || held[h.key] {
			held[h.key] = true
			continue
		}
		c.New = undelivered.AppendTuple(c.New[:0], values)
		records := s.batch.Records()
		if err := s.route(ctx, &c); err != nil {
			s.failedShard = h.key & (shards - 1)
			return rows, bytes, err
		}
		if s.batch.Records() == records {
			continue // the router left it out, so it must not be marked
		}
		r := lockedRow{row: h.row, dead: s.batch.LastIsDeadLetter()}
		rows = append(rows, r)
		if r.dead && t.markSQL == "" && s.batch.LastIsTruncated() {
			return rows, bytes, refuseToDelete(t)
		}
	}
	return rows, bytes, nil
}

// locations returns the ctids of the rows and the OIDs of their tables, as array literals.
func locations(chunk []listedRow) (ctidArray, oidArray string) {
	ctids := make([]string, len(chunk))
	var oids []string
	for i, h := range chunk {
		ctids[i] = h.ctid
		if !slices.Contains(oids, h.table) {
			oids = append(oids, h.table)
		}
	}
	return array(ctids), array(oids)
}

// refuseToDelete is the error for a row whose dead letter is truncated.
func refuseToDelete(t *table) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("an event of %s cannot be published and does not fit into the dead-letter topic either, "+
			"and its row would be deleted (after: delete)", t.name()),
		Risk: "the part that does not fit into the dead letter would be lost",
	},
		fmt.Sprintf("ALTER TABLE %s ADD COLUMN published_at timestamptz, so that rows of dead letters are "+
			"marked and stay", t.mark.PrintableSQL()),
		"or raise max.message.bytes of the topics")
}
