package capture

import (
	"context"
	"errors"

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

// RunComparisons compares the tables that are in doubt, one at a time, until ctx ends. It runs on its own goroutine,
// and every update must reach Apply.
func (g *Coordinator) RunComparisons(ctx context.Context, send func(Update)) {
	for {
		select {
		case t := <-g.toCompare:
			u := g.compare(ctx, t)
			if ctx.Err() != nil {
				return // the next session compares again
			}
			send(u)
		case <-ctx.Done():
			return
		}
	}
}

func (g *Coordinator) compare(ctx context.Context, t snapshot.Table) Update {
	equal, err := g.o.Compare(ctx, t.String())
	return Update{compared: &comparison{t.OID, equal, err}}
}

// settleDoubts handles the result of a comparison, if there is one, and starts the next.
func (g *Coordinator) settleDoubts(c *comparison) {
	if c != nil {
		g.comparing = false
		if errors.Is(c.err, ErrTableWanted) {
			return // the next update tries again
		}
		g.repairs.Compared(c.oid, c.equal, c.err)
	}
	for !g.comparing {
		t, found := g.repairs.NextComparison()
		switch {
		case !found:
			return
		case g.o.Compare == nil: // the configuration has changed
			g.repairs.Compared(t.OID, false, nil)
		default:
			g.comparing = true
			g.toCompare <- t // it has room for one
		}
	}
}
