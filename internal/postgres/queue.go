package postgres

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/base/connect"
)

// patience is how long Open waits for a free connection. Its caller then reports the limit, and may release a
// connection that it holds itself.
const patience = 3 * time.Second

const wantedKey = "walrelay wanted"

// Queue lets the parts of one process take turns when their role is allowed fewer connections than they would keep open.
// Until the server refuses one, it does nothing. It is safe for concurrent use.
type Queue struct {
	// first is held by the part that has waited longest. Others line up behind it, or a part that has just released its
	// connection would take it back.
	first chan struct{}

	mu     sync.Mutex
	wanted chan struct{} // closed and replaced at each refusal
}

// NewQueue returns a Queue in which nobody waits.
func NewQueue() *Queue { return &Queue{first: make(chan struct{}, 1), wanted: make(chan struct{})} }

// Wanted returns a channel that is closed once another part has been refused a connection. A part that keeps conn open
// between its jobs then closes it, and connects again for the next. conn may be nil.
func Wanted(conn *pgx.Conn) <-chan struct{} {
	if conn == nil {
		return nil
	}
	wanted, _ := conn.PgConn().CustomData()[wantedKey].(chan struct{})
	return wanted
}

// Idle waits for next, and reports false if ctx ends first. It calls release if conn is wanted meanwhile.
func Idle[T any](ctx context.Context, conn *pgx.Conn, release func(context.Context), next <-chan T) (_ T, ok bool) {
	for wanted := Wanted(conn); ; wanted = nil {
		select {
		case value := <-next:
			return value, true
		case <-ctx.Done():
			var none T
			return none, false
		case <-wanted:
			release(ctx)
		}
	}
}

// AtLimit reports whether the limit of a role, a database or the server has refused a connection.
func AtLimit(err error) bool {
	const tooManyConnections = "53300"
	answer, ok := errors.AsType[*pgconn.PgError](err)
	return ok && answer.Code == tooManyConnections
}

// atRoleLimit is AtLimit for the role's own limit. The other limits are shared with the application, whose waiting
// clients would take every connection that a part releases. Unlike the message, the routine is never translated.
func atRoleLimit(err error) bool {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	return ok && AtLimit(err) && answer.Routine == "InitializeSessionUserId"
}

// Open calls open. At the role's limit, it asks for the idle connections and tries again. q may be nil.
func (q *Queue) Open(ctx context.Context, open func() (*pgx.Conn, error)) (*pgx.Conn, error) {
	if q == nil {
		return open()
	}
	if len(q.first) == 0 {
		if conn, err := q.try(open); !atRoleLimit(err) {
			return conn, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	select {
	case q.first <- struct{}{}:
		defer func() { <-q.first }()
	case <-ctx.Done():
	}
	backoff := connect.Backoff{Initial: 20 * time.Millisecond, Max: time.Second}
	for {
		conn, err := q.try(open)
		if !atRoleLimit(err) || backoff.Wait(ctx) != nil {
			return conn, err
		}
	}
}

func (q *Queue) try(open func() (*pgx.Conn, error)) (*pgx.Conn, error) {
	conn, err := open()
	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil {
		conn.PgConn().CustomData()[wantedKey] = q.wanted
	} else if atRoleLimit(err) {
		close(q.wanted)
		q.wanted = make(chan struct{})
	}
	return conn, err
}
