package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/snapshot"
)

// A pass must wait until the connector has delivered what its snapshot sees. For a small table that takes much longer
// than the comparison. So a batch of tables is read first, each under its own snapshot, and then waited for once.
const (
	batchTables = 100
	batchTime   = 5 * time.Second
	// largeTable is the estimated number of rows from which a table is read alone, concurrently with its topic.
	largeTable = 20000
)

// maxPasses limits the passes over a table whose differences may come from transactions near the snapshot.
const maxPasses = 5

// job is the comparison of one table, in as many passes as it needs.
type job struct {
	table snapshot.Table
	alone bool // never part of a batch

	first, next pass
	passes      int
	current     *tablePass
	err         error // of the current pass
	took        time.Duration
	weight      int // of the next pass; see tablePass.nextWeight
	total       TableReport
}

func newJob(t snapshot.Table, only bool) *job {
	first := pass{seed: maphash.MakeSeed(), digests: true}
	return &job{table: t, alone: only || t.Estimate >= largeTable, first: first, next: first}
}

// step runs a part of the current pass, unless an earlier part has failed.
func (j *job) step(ctx context.Context, part func(context.Context) error) {
	if j.err == nil {
		began := time.Now()
		j.err = part(ctx)
		j.took += time.Since(began)
	}
}

// work takes jobs from a closed queue until it is empty. It calls done when a job's total is final.
func (v *run) work(ctx context.Context, queue <-chan *job, done func(*job)) error {
	var waiting []*job // taken from the queue, and in need of a pass
	defer v.closeReaders()
	for {
		var batch []*job
		batch, waiting = v.readBatch(ctx, waiting, queue)
		if len(batch) == 0 {
			return nil
		}
		behind := v.awaitBatch(ctx, batch)
		for _, j := range batch {
			if !j.alone {
				j.step(ctx, func(context.Context) error { return behind })
				j.step(ctx, j.current.readTopics)
			}
			j.compare(ctx)
		}
		again, err := v.endPasses(ctx, batch, done)
		if err != nil {
			return err
		}
		waiting = append(waiting, again...)
	}
}

// beginPass starts the next pass of a job.
func (v *run) beginPass(j *job) *tablePass {
	j.passes++
	j.next.final = j.passes >= maxPasses
	j.current, j.err = v.newPass(j.table, j.next), nil
	j.current.unbounded = j.passes == 1 && !j.alone && !v.o.Format.Bare
	j.current.logStart()
	return j.current
}

// compare completes the current pass, whose table and topics are read.
func (j *job) compare(ctx context.Context) {
	j.step(ctx, func(context.Context) error { return j.current.compare() })
	j.err = cmp.Or(j.err, j.current.close())
}

// endPasses returns the jobs of a batch that need another pass, and calls done for the others.
func (v *run) endPasses(ctx context.Context, batch []*job, done func(*job)) (waiting []*job, _ error) {
	for _, j := range batch {
		again, err := v.endPass(ctx, j)
		switch {
		case err != nil:
			return nil, fmt.Errorf("verify %s: %w", j.table, err)
		case again:
			waiting = append(waiting, j)
		default:
			done(j)
		}
	}
	return waiting, nil
}

// readBatch starts a pass for the next jobs, and reads their tables. A job that runs alone does its whole pass.
func (v *run) readBatch(ctx context.Context, waiting []*job, queue <-chan *job) (batch, rest []*job) {
	v.known = nil
	began, size := time.Now(), int64(0)
	for len(batch) < batchTables && size < v.o.Memory/16 && time.Since(began) < batchTime {
		if len(waiting) == 0 {
			j, ok := <-queue
			if !ok {
				break
			}
			waiting = append(waiting, j)
		}
		j := waiting[0]
		if j.alone && len(batch) > 0 {
			break
		}
		batch, waiting = append(batch, j), waiting[1:]
		c := v.beginPass(j)
		j.step(ctx, c.prepare)
		if j.alone {
			j.step(ctx, c.readBoth)
			break
		}
		j.step(ctx, func(ctx context.Context) error { return c.readTable(ctx, func() {}) })
		if j.err != nil && !checkpoint.IsRefusal(j.err) {
			break
		}
		for i := range c.rows.Parts {
			size += c.rows.Parts[i].Bytes()
		}
	}
	return batch, waiting
}

// awaitBatch waits for the connector once, for all passes of a batch.
func (v *run) awaitBatch(ctx context.Context, batch []*job) error {
	var lsn checkpoint.LSN
	for _, j := range batch {
		if j.err == nil && !j.alone {
			lsn = max(lsn, j.current.lsn)
		}
	}
	if lsn == 0 {
		return nil
	}
	v.known = nil
	_, err := v.waitCaughtUp(ctx, lsn)
	return err
}

// endPass adds the current pass to the job's total, and reports whether another is needed. A refusal is a result.
func (v *run) endPass(ctx context.Context, j *job) (again bool, err error) {
	c, err := j.current, j.err
	j.current = nil
	if errors.Is(err, kerr.OffsetOutOfRange) {
		err = errShortened
	}
	switch {
	case errors.Is(err, errRetry) && j.passes < maxPasses:
		if errors.Is(err, errAltered) {
			j.next = j.first
		}
		return true, nil
	case errors.Is(err, errShortened):
		err = &checkpoint.Refusal{
			What:   fmt.Sprintf("retention kept removing records of %s while they were read", j.table),
			Risk:   "their rows would be reported as differences",
			Remedy: "verify again, or raise the topic's retention.ms for as long as verify runs",
		}
	case errors.Is(err, errRetry):
		err = &checkpoint.Refusal{
			What:   fmt.Sprintf("%s was being read by a snapshot, or altered, during every attempt", j.table),
			Risk:   "rows in flight would be reported as differences",
			Remedy: "verify again when the snapshot is done (walrelay status, /status)",
		}
	case err == nil:
		j.total.join(c)
		c.audit.passed(c.first())
		j.next, again = c.next()
		if again {
			j.weight = c.nextWeight(j.next)
			return true, nil
		}
		if j.total.Differences() == 0 && !c.audit.differs() && c.audit.search() == nil {
			err = c.refuseIncomplete(ctx, &j.total)
		}
	}
	r := &j.total
	r.Table, r.Seconds = j.table.String(), j.took.Seconds()
	if err == nil && c.audit != nil {
		err = c.confirm(ctx, r)
	}
	err = c.audit.failed(ctx, err)
	if checkpoint.IsRefusal(err) {
		v.o.Logger.Warn().Err(err).Str("table", r.Table).Msg("refused")
		*r = TableReport{Table: r.Table, Kind: c.kind(), Refused: err.Error(), Seconds: r.Seconds}
		r.refusal = advise.Message(err)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	c.notes(r)
	if err := v.noteMarks(ctx, r); err != nil {
		return false, err
	}
	v.o.Logger.Info().Str("table", r.Table).Int64("rows", r.Rows).Int64("records", r.Records).
		Int64("differences", r.Differences()).Dur("took_seconds", j.took).Msg("compared")
	return false, nil
}
