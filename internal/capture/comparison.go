package capture

import (
	"context"
	"errors"

	"github.com/walrelay/walrelay/internal/capture/repair"
	"github.com/walrelay/walrelay/snapshot"
)

// Compare reports whether a table's topic has exactly its rows. It needs the stream to continue meanwhile.
type Compare func(ctx context.Context, table string) (equal bool, err error)

// ErrTableWanted is the error of a Compare that has given way to DDL. It is repeated.
var ErrTableWanted = errors.New("another session waits for a lock on the table")

// comparison is the result of Compare.
type comparison struct {
	oid   uint32
	equal bool
	err   error
}

// comparisons runs the comparisons of tables in doubt, one at a time.
type comparisons struct {
	run     Compare // may be nil
	repairs *repair.Set
	queue   chan snapshot.Table
	running bool // a table was sent to queue, and its result is due
}

// RunComparisons compares the tables that are in doubt, one at a time, until ctx ends. It runs on its own goroutine,
// and every update must reach Apply.
func (g *Coordinator) RunComparisons(ctx context.Context, send func(Update)) {
	for {
		select {
		case t := <-g.comparisons.queue:
			u := g.comparisons.compare(ctx, t)
			if ctx.Err() != nil {
				return // the next session compares again
			}
			send(u)
		case <-ctx.Done():
			return
		}
	}
}

func (q *comparisons) compare(ctx context.Context, t snapshot.Table) Update {
	equal, err := q.run(ctx, t.String())
	return Update{compared: &comparison{t.OID, equal, err}}
}

// settle handles the result of a comparison, if there is one, and starts the next.
func (q *comparisons) settle(c *comparison) {
	if c != nil {
		q.running = false
		if errors.Is(c.err, ErrTableWanted) {
			return // the next update tries again
		}
		q.repairs.Compared(c.oid, c.equal, c.err)
	}
	for !q.running {
		t, found := q.repairs.NextComparison()
		switch {
		case !found:
			return
		case q.run == nil: // the configuration has changed
			q.repairs.Compared(t.OID, false, nil)
		default:
			q.running = true
			q.queue <- t // it has room for one
		}
	}
}
