package postgres

import (
	"cmp"
	"context"
	"iter"

	"github.com/jackc/pgx/v5"
)

// stepKey is where a connection has the step of Together that is running.
const stepKey = "step"

// handOver passes statements from a step to Together. It returns when they have their results.
type handOver func([]*statement) bool

// Together calls steps that do not depend on each other, and sends their catalog queries in shared round trips. It
// returns the first error, in the order of the steps.
//
// The steps are coroutines, so only one runs at a time. Each runs until its next catalog query. Then those queries are
// sent under ctx, in the order of the steps. So a step's first query sees all that the first query of an earlier step
// has seen. Two steps must not need the same mutex. A step may call Together itself.
func Together(ctx context.Context, conn *pgx.Conn, steps ...func() error) error {
	return cmp.Or(EachTogether(ctx, conn, steps...)...)
}

// EachTogether is like Together, but returns an error or nil for each step.
func EachTogether(ctx context.Context, conn *pgx.Conn, steps ...func() error) []error {
	errs := make([]error, len(steps))
	var running []func() ([]*statement, bool)
	for i, step := range steps {
		resume, _ := iter.Pull(func(yield func([]*statement) bool) { // needs no stop, because every step runs to its end
			conn.PgConn().CustomData()[stepKey] = handOver(yield)
			errs[i] = step()
		})
		running = append(running, resume)
	}
	restore := saveCaller(conn)
	for len(running) > 0 {
		var batch []*statement
		var waiting []func() ([]*statement, bool)
		for _, resume := range running {
			if statements, ok := resume(); ok {
				batch, waiting = append(batch, statements...), append(waiting, resume)
			}
			restore()
		}
		if running = waiting; len(batch) > 0 {
			send(ctx, conn, batch...)
		}
	}
	return errs
}

// saveCaller returns a function that restores what conn knows about the code that uses it now.
func saveCaller(conn *pgx.Conn) (restore func()) {
	data := conn.PgConn().CustomData()
	step, scope := data[stepKey], data[perTableKey]
	return func() { data[stepKey], data[perTableKey] = step, scope }
}

// send runs statements, with no other one between them, and sets their results.
func send(ctx context.Context, conn *pgx.Conn, batch ...*statement) {
	toTogether, inStep := conn.PgConn().CustomData()[stepKey].(handOver)
	switch {
	case Pooled(conn): // a pooler may release the session after the first answer
		for _, s := range batch {
			exchange(ctx, conn, []*statement{s})
		}
	case inStep && conn.PgConn().TxStatus() == 'I': // other steps must stay out of a transaction
		restore := saveCaller(conn)
		toTogether(batch)
		restore()
	default:
		exchange(ctx, conn, batch)
	}
}
