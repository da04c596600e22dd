package pastwal

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	// maxMessage leaves huge rows to the stream, which bounds their memory.
	maxMessage = 32 << 20
	// maxReread is how many times its own range a later call may read again, per reader. A first call has the rule in
	// worthwhile.
	maxReread = 3
	// A call holds a snapshot, which delays VACUUM. So a pass ends if stallRows are not accepted within stallAfter.
	stallRows  = 100_000
	stallAfter = time.Minute
	// answerTimeout limits each wait for the server. Only the stream reports a silent one, and it is not read meanwhile.
	answerTimeout = time.Minute
	// shortStart is how many times shorter than the longest range the first one is.
	shortStart = 16
	// inTandem is the number of readers of which one decodes while the other sends. Each takes over the other's
	// position, so a range costs no more WAL than with one reader. More readers also decode at once.
	inTandem = 2
	// pageBoundary is a multiple of every WAL page size.
	pageBoundary = 64 << 10
)

var (
	errStalled     = errors.New("delivery is too slow")
	errLarge       = errors.New("it has a large transaction, which a copy of the slot would spill to the server's disk")
	errSilent      = errors.New("the server did not answer in time")
	errReread      = errors.New("a long transaction makes the server read the same WAL again and again")
	errNoFileLimit = fmt.Errorf("the role may not limit the server's temporary file; to allow the faster way, run "+
		"ALTER ROLE with SET temp_file_limit = '%dMB' as a superuser", fileLimit>>20)
)

// pass reads the transactions whose commit records begin in [from, to).
type pass struct {
	Source
	send      Send
	from, to  checkpoint.LSN
	walEnd    checkpoint.LSN   // when it was planned
	ends      []checkpoint.LSN // of the ranges
	anyReread bool             // see CatchUpTestEnv

	conns []*connection // one for each reader; plan opens them
	sent  bool          // belongs to the reader whose turn it is
}

// planSQL returns where a pass may end, the number of free slots, the slot's restart_lsn and the end of the WAL.
//
// A walsender sends nothing that the synchronized standbys lack, but a copy of its slot would. The margin is for a
// record that begins before their position. The slot must also survive the WAL that is written during the pass.
// The end of the WAL is read once, or a commit in between would look like such a limit.
const planSQL = `
SELECT least(wal_end,
         (SELECT min(greatest(p.restart_lsn, '0/2000000') - 33554432)
            FROM pg_catalog.unnest(pg_catalog.string_to_array(pg_catalog.concat_ws(',',
                   pg_catalog.current_setting('synchronized_standby_slots', true),
                   pg_catalog.current_setting('pg_failover_slots.standby_slot_names', true)), ',')) name
            LEFT JOIN pg_catalog.pg_replication_slots p ON p.slot_name = pg_catalog.btrim(name, ' "')
           WHERE pg_catalog.btrim(name) <> ''),
         $2::pg_catalog.pg_lsn + greatest(coalesce(s.safe_wal_size, 1e12), 0) / 2),
       pg_catalog.current_setting('max_replication_slots')::int - (SELECT count(*) FROM pg_catalog.pg_replication_slots),
       s.restart_lsn, wal_end
  FROM pg_catalog.pg_replication_slots s, pg_catalog.pg_current_wal_flush_lsn() wal_end
 WHERE s.slot_name = $1 AND s.confirmed_flush_lsn <= $2::pg_catalog.pg_lsn AND NOT pg_catalog.pg_is_in_recovery()`

// plan asks the server, and leaves p.to at 0 if a pass is not worthwhile.
func (p *pass) plan(ctx context.Context, readers int, minBacklog, maxRange checkpoint.LSN) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	first, err := p.connect(ctx)
	if err != nil {
		return err
	}
	p.conns = []*connection{first}
	row, err := first.row(ctx, planSQL, p.Slot, p.from.String())
	if err != nil || row == nil {
		return err
	}
	end, err := checkpoint.ParseLSN(row[0])
	if err != nil {
		return err
	}
	free, err := strconv.Atoi(row[1])
	if err != nil {
		return err
	}
	restart, err := checkpoint.ParseLSN(row[2])
	if err != nil {
		return err
	}
	if p.walEnd, err = checkpoint.ParseLSN(row[3]); err != nil {
		return err
	}
	if p.Until != 0 {
		end = min(end, p.Until)
	} else {
		end = min(end, p.from+maxPass)
	}
	if end < p.from+minBacklog {
		return nil
	}
	readers = min(readers, free-1)
	if readers < 1 {
		p.to = end
		return errors.New("max_replication_slots leaves fewer than two slots free")
	}
	ends := p.ranges(end, p.from-min(restart, p.from), readers, maxRange)
	if ends == nil {
		return nil
	}
	p.to, p.ends = end, ends
	if err := p.openReaders(ctx, min(readers, len(ends))); err != nil {
		return err
	}
	if p.Until != 0 || end < p.walEnd { // no walsender follows, or the pass would not reach a new restart point
		return nil
	}
	return p.endAfterRestartPoint(ctx)
}

// endAfterRestartPoint extends the last range over a new record to which the slot's restart_lsn can move.
func (p *pass) endAfterRestartPoint(ctx context.Context) error {
	if err := p.conns[0].logRestartPoint(ctx); err != nil {
		return err
	}
	row, err := p.conns[0].row(ctx, planSQL, p.Slot, p.from.String())
	if err != nil || row == nil {
		return err
	}
	end, err := checkpoint.ParseLSN(row[0])
	if err != nil {
		return err
	}
	p.to = max(p.to, end)
	p.ends[len(p.ends)-1] = p.to
	return nil
}

// decoders returns how many of the readers decode at once.
func decoders(readers int) int {
	if readers == inTandem {
		return 1
	}
	return readers
}

// ranges returns the ends of the ranges, or nil if the slot's restart_lsn is too far behind.
func (p *pass) ranges(end, behind checkpoint.LSN, readers int, maxRange checkpoint.LSN) []checkpoint.LSN {
	n := decoders(readers)
	ends := split(p.from, end, n, maxRange)
	if !p.anyReread && !worthwhile(behind, end-p.from, len(ends)+min(n, len(ends))) {
		return nil
	}
	if n > 1 { // they overlap by taking turns
		return ends
	}
	if readers == inTandem && len(ends) == 1 { // the second reader would have little to decode meanwhile
		ends = withShortStart(p.from, ends, behind, (end-p.from)/5*2)
	}
	return withShortStart(p.from, ends, behind, maxRange/shortStart)
}

// openReaders prepares up to n connections. At a limit on connections, the pass has fewer readers.
func (p *pass) openReaders(ctx context.Context, n int) error {
	for {
		if err := p.conns[len(p.conns)-1].limitFile(ctx); err != nil || len(p.conns) == n {
			return err
		}
		c, err := p.connect(ctx)
		if replication.HasCode(err, codeTooManyConnections) {
			return nil
		}
		if err != nil {
			return err
		}
		p.conns = append(p.conns, c)
	}
}

// worthwhile reports whether a pass reads at most twice as much old WAL as it gains. Each call, and MoveRestart,
// begins at the slot's restart_lsn, which an open transaction may keep far behind.
func worthwhile(behind, gain checkpoint.LSN, calls int) bool {
	return behind*checkpoint.LSN(calls+1) <= 2*gain
}

// split returns the ends of about equal ranges, the same number for each reader.
//
// A call decodes up to the first record that ends at or after its limit. The next range skips the records that begin
// before that limit. Those are the same records only if the limit is not inside a page header, so limits are page
// boundaries.
func split(from, to checkpoint.LSN, readers int, maxRange checkpoint.LSN) (ends []checkpoint.LSN) {
	round := maxRange * checkpoint.LSN(readers)
	n := (to - from + round - 1) / round * checkpoint.LSN(readers)
	align, last := min(pageBoundary, maxRange), from
	for i := checkpoint.LSN(1); i < n; i++ {
		if end := (from + (to-from)/n*i) / align * align; end > last {
			ends, last = append(ends, end), end
		}
	}
	return append(ends, to)
}

// withShortStart splits about size bytes off the first range. Nothing is sent while the server decodes that range, and
// the first batches are the slowest, because they open their topics and partitions. This way they are delivered while
// the server decodes the rest. The extra call reads the old WAL, behind, once more, so that must be little.
func withShortStart(from checkpoint.LSN, ends []checkpoint.LSN, behind, size checkpoint.LSN) []checkpoint.LSN {
	end := (from + size) / pageBoundary * pageBoundary // see split
	if behind > size || end <= from || ends[0] < end+size {
		return ends
	}
	return append([]checkpoint.LSN{end}, ends...)
}

// rangeProgress has a channel for each step of a range, which is closed once that step has succeeded.
type rangeProgress struct{ decoded, sent chan struct{} }

func await(ctx context.Context, step <-chan struct{}) error {
	select {
	case <-step:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// readerOf returns the connection for range i.
func (p *pass) readerOf(i int) *connection { return p.conns[i%len(p.conns)] }

// run has the readers take turns. The server decodes a whole range before it sends the first row, so each reader's
// next range is decoded while the others send.
func (p *pass) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	progress := make([]rangeProgress, len(p.ends)+1) // the first stands for the stream
	for i := range progress {
		progress[i] = rangeProgress{decoded: make(chan struct{}), sent: make(chan struct{})}
	}
	close(progress[0].decoded)
	close(progress[0].sent)
	g, gctx := errgroup.WithContext(ctx)
	for n, c := range p.conns {
		g.Go(func() error {
			// A reader that waits for the queue or for its turn does not use its connection.
			defer context.AfterFunc(gctx, func() { _ = c.Conn().Close() })()
			for i := n; i < len(p.ends); i += len(p.conns) {
				if err := p.read(gctx, i, progress[i], progress[i+1], cancel); err != nil {
					_ = await(gctx, progress[i].sent) // the earlier ranges are still worth sending, unless they fail too
					return err
				}
				close(progress[i+1].sent)
			}
			return nil
		})
	}
	err := g.Wait()
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// read sends range i after the one before it.
func (p *pass) read(ctx context.Context, i int, before, own rangeProgress, cancel func(error)) error {
	if len(p.conns) == inTandem {
		if err := await(ctx, before.decoded); err != nil {
			return err
		}
	}
	c, from, to := p.readerOf(i), p.from, p.ends[i]
	if i > 0 {
		from = p.ends[i-1]
	}
	silence := time.AfterFunc(answerTimeout, func() { cancel(errSilent) })
	defer silence.Stop()
	if err := p.seek(ctx, c, i, from); err != nil {
		return err
	}
	rows := c.ExecParams(ctx, `SELECT lsn, data FROM pg_catalog.pg_logical_slot_get_binary_changes(
		$1, $2, NULL, 'proto_version', '2', 'streaming', $4, 'messages', 'true', 'publication_names', $3)`,
		[][]byte{
			[]byte(c.slot()), []byte(to.String()), []byte(p.publicationNames()), strconv.AppendBool(nil, p.Streams),
		},
		nil, nil, []int16{pgx.BinaryFormatCode})
	more := rows.NextRow()
	silence.Stop()
	if !more {
		if _, err := rows.Close(); err != nil {
			return fmt.Errorf("decode the changes from %s to %s: %w", from, to, err)
		}
	}
	close(own.decoded) // the function has returned, and so has moved its slot
	if err := await(ctx, before.sent); err != nil {
		return err
	}
	if c.tooNew { // the warning precedes the rows
		return replication.ErrPublicationTooNew
	}
	stall := time.AfterFunc(stallAfter, func() { cancel(errStalled) })
	defer stall.Stop()
	for n := 1; more; n, more = n+1, rows.NextRow() {
		v := rows.Values()
		if len(v) != 2 || len(v[0]) != 8 || len(v[1]) == 0 {
			return errors.New("the server returned a malformed row")
		}
		if v[1][0] == 'S' { // STREAM START; up to here, the messages are those of protocol 1
			return errLarge
		}
		p.sent = true
		if err := p.send(checkpoint.LSN(binary.BigEndian.Uint64(v[0])), v[1]); err != nil {
			return err
		}
		if n%stallRows == 0 {
			stall.Reset(stallAfter)
		}
	}
	if _, err := rows.Close(); err != nil {
		return fmt.Errorf("read the changes from %s to %s: %w", from, to, err)
	}
	p.sent = true
	return p.send(to, nil)
}

// publicationNames returns the value of pgoutput's option publication_names.
func (s Source) publicationNames() string {
	names := make([]string, len(s.Publications))
	for i, name := range s.Publications {
		names[i] = pgx.Identifier{name}.Sanitize()
	}
	return strings.Join(names, ",")
}

// seek prepares the connection's copy of the slot for range i, which begins at from.
func (p *pass) seek(ctx context.Context, c *connection, i int, from checkpoint.LSN) error {
	readers := len(p.conns)
	var err error
	switch {
	case i > 0 && readers == inTandem:
		// The other reader has copied this one's slot already, and keeps its own until this range is decoded.
		err = c.copySlot(ctx, p.readerOf(i-1).slot())
	case i < readers:
		err = c.copySlot(ctx, p.Slot)
	}
	n := decoders(readers)
	if err == nil && i >= n && !p.anyReread {
		err = c.checkReread(ctx, p.ends[i-n], maxReread*checkpoint.LSN(n)*(p.ends[i]-from))
	}
	if err != nil {
		return err
	}
	if i > 0 && n == 1 {
		return nil // the last call has left it there
	}
	row, err := c.row(ctx, `SELECT end_lsn = $2, end_lsn FROM pg_catalog.pg_replication_slot_advance($1, $2)`,
		c.slot(), from.String())
	if err != nil {
		return fmt.Errorf("advance a copy of the slot to %s: %w", from, err)
	}
	if len(row) == 0 || row[0] != "t" {
		return fmt.Errorf("advance a copy of the slot to %s: the server returned %v", from, row)
	}
	return nil
}

func (p *pass) close() {
	for _, c := range p.conns {
		c.close()
	}
}
