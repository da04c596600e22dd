package sweep

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
)

// This file has the life cycle of a fold: its start, its jobs and its end.

// folding is the state of the sweep that is running.
type folding struct {
	repair  *repair
	keys    *keys // belongs to the job while busy
	busy    bool
	cancel  context.CancelFunc // of that job
	dropped bool               // its repair has ended or begun again
	behind  bool               // keys must catch up before anything is deleted
	delay   time.Duration      // before it does
	touched map[uint64]struct{}
	scanned int // records of the current batch
	page    []goneKey
	// covers is a checkpoint whose records are folded before the first part is searched.
	covers int
	// outcome is set after the last delete. What follows is only the search of invariant 5.
	outcome *Outcome
}

// startFold begins the sweep that has waited longest, unless one is running.
func (s *Sweeper) startFold() {
	if s.folding != nil {
		return
	}
	var next *repair
	for _, r := range s.repairs {
		// A truncate enters the checkpoint before the end of its transaction does.
		ready := !r.Reading && r.storedBy <= s.checkpoints && s.committed.HasTransaction(r.Truncate.CommitLSN)
		earlier := next == nil || cmp.Or(r.storedBy-next.storedBy, cmp.Compare(r.table.OID, next.table.OID)) < 0
		// Retention may have removed the records of a table that was read before.
		c := s.censuses[r.table.Topic]
		complete := !c.expired || s.o.Format.joins(r.Repair, r.table)
		empty := r.Truncate.IsZero() && r.only == nil && complete && c.lacks(r.table, r.Offsets) && s.adopted(r.table) == nil
		switch {
		case !ready, !empty && !earlier, s.host.Reading(r.table):
		case empty:
			s.end(r, Outcome{})
		default:
			next = r
		}
	}
	if next != nil {
		keys := s.keysFor(next)
		keys.gate = gate{
			authority: s.authority(next), only: next.only, allOwn: next.allOwn, byProducer: next.byProducer,
			limit: s.o.Limits.Deletes, deleted: next.deleted,
		}
		s.folding = &folding{
			repair: next, keys: keys, behind: true, touched: map[uint64]struct{}{}, covers: next.besideStream,
		}
	}
}

// run runs work on the keys in the background, and then done, unless the repair has ended meanwhile.
func (s *Sweeper) run(f *folding, work func(context.Context) error, done func()) {
	job, cancel := Cancellable(func(ctx context.Context) func() {
		err := work(ctx)
		_, f.keys.damaged = errors.AsType[spillError](err)
		return func() {
			f.busy = false
			switch {
			case f.dropped:
			case err != nil:
				s.foldFailed(f, err)
			default:
				s.backoff.Reset()
				done()
			}
		}
	})
	f.busy, f.cancel = true, cancel
	s.o.Run(job)
}

func (s *Sweeper) catchUp(f *folding) {
	// Only the stream's new records are left, unless the last read has failed. They are read without the rate, because a
	// stream that is faster would keep the fold behind forever.
	if outrun := len(f.touched) > s.o.Limits.Touched; outrun && f.delay == 0 {
		f.keys.progress.Rate = nil
	}
	clear(f.touched)
	delay := f.delay
	f.behind, f.scanned, f.page, f.delay = false, 0, nil, 0
	s.run(f, func(ctx context.Context) error {
		if err := connect.Sleep(ctx, delay); err != nil {
			return err
		}
		err := f.keys.catchUp(ctx, s.o.Topics, func() checkpoint.LSN { return checkpoint.LSN(s.until.Load()) })
		return errors.Join(err, s.o.checkTopicID(ctx, f.keys.repair.Topic))
	}, func() {})
}

func (s *Sweeper) nextPage(f *folding) {
	var page []goneKey
	s.run(f, func(context.Context) (err error) {
		page, err = f.keys.next(s.o.Limits.Page)
		return err
	}, func() {
		f.page = page
		if len(page) == 0 {
			s.foldDone(f)
		}
	})
}

func (s *Sweeper) foldDone(f *folding) {
	if c := f.keys.census; c.tables != nil {
		c.expired = len(f.keys.expiry) > 0
		s.censuses[f.repair.table.Topic] = c
	}
	if f.repair.Truncate != f.keys.repair.Truncate {
		f.dropped = true // the next fold is for the later truncate
		return
	}
	if f.outcome == nil {
		f.outcome = new(f.keys.outcome())
	}
	r := f.repair
	r.Again = r.Again || f.keys.sweptTwin
	if !r.Again && r.besideStream > f.covers { // invariant 5
		f.covers, f.behind = r.besideStream, true
		f.keys.part = 0
		return
	}
	s.end(r, *f.outcome)
}

func (s *Sweeper) foldFailed(f *folding, err error) {
	if recreated, ok := errors.AsType[recreatedError](err); ok {
		s.followRecreated(f.repair, recreated.id)
		return
	}
	switch _, local := errors.AsType[spillError](err); {
	case forbidden(err):
		s.end(f.repair, Outcome{Obstacle: Denied})
	case local, errors.Is(err, errShrunk):
		s.o.Logger.Error().Err(err).Stringer("table", f.repair.table).Msg("sweep failed")
		s.end(f.repair, Outcome{Obstacle: Failed})
	default:
		s.logRetry(f.repair.table.Topic, err)
		f.behind, f.delay = true, s.backoff.Next()
	}
}

func (s *Sweeper) closeFold() {
	if err := s.folding.keys.close(); err != nil {
		s.o.Logger.Warn().Err(err).Msg("cannot release the temporary files of a sweep")
	}
	s.folding = nil
}
