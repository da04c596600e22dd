package repair

import (
	"context"
	"errors"
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
)

// Background holds the work that outlives a session and a reload: the comparisons, and the folds of sweeps. One Set
// uses it at a time. With the zero value, a comparison ends with its session.
type Background struct {
	// Go runs a comparison until the process ends.
	Go   func(func(context.Context))
	stop func()

	rate    fold.Rate
	shelves [2]sweep.Shelf // for the sweeps after reads, and after comparisons

	job         *job
	comparisons map[string]*comparison // by schema.table
	attempts    map[string]attempts
	// committed and sent are the positions from which the next session resumes, unless somebody else has moved it.
	committed, sent checkpoint.Position
}

// NewBackground returns a Background whose comparisons end with ctx. The caller must call Close.
func NewBackground(ctx context.Context) *Background {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	return &Background{
		Go: func(work func(context.Context)) { running.Go(func() { work(ctx) }) },
		stop: func() {
			cancel()
			running.Wait()
		},
	}
}

// Close ends the comparisons, and releases temporary files. No session may be running.
func (b *Background) Close() error {
	if b.stop != nil {
		b.stop()
	}
	return b.clearShelves()
}

func (b *Background) clearShelves() error {
	return errors.Join(b.shelves[0].Close(), b.shelves[1].Close())
}

// adopt takes over the work of the last session. After a rewind or another instance, none of it can be trusted.
func (cs *comparisons) adopt(at checkpoint.Position) {
	b := cs.background
	isAt := func(p checkpoint.Position) bool { return p.LSN == at.LSN && p.Cut == at.Cut }
	continues := isAt(b.committed) || isAt(b.sent)
	b.committed, b.sent = at, at
	b.rate.Set(cs.tables.selection.MaxRate)
	if b.comparisons == nil {
		b.comparisons, b.attempts = map[string]*comparison{}, map[string]attempts{}
	}
	if b.job != nil && !b.job.detached {
		b.job = nil
	}
	for name, c := range b.comparisons {
		switch lostJob := c.step == comparing && b.job == nil; {
		case !continues, lostJob, c.difference.SendsRows(): // only the topic shows which of its rows were committed
			cs.discard(name)
		case c.step != comparing:
			cs.hold(c)
		}
	}
	if b.job != nil {
		b.job.awaited = false
	}
	if !continues {
		cs.clearShelves()
	}
}

func (cs *comparisons) clearShelves() {
	if err := cs.background.clearShelves(); err != nil {
		cs.log.Warn().Err(err).Msg("cannot release the temporary files of a sweep")
	}
}
