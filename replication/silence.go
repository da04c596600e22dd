package replication

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// silenceLimits defines how long a connection may be silent while a read waits for the server.
type silenceLimits struct {
	// suspect is when to check, over a new connection, whether the server process is still busy.
	suspect time.Duration
	// giveUp is when to close a connection whose server process is idle. Packets lost in a short outage have been
	// retransmitted by then.
	giveUp time.Duration
	// unreachable is when to close a connection although the server cannot be queried. It only applies to systems
	// without tcpUserTimeout.
	unreachable time.Duration
	every       time.Duration // between two checks
	// losses, if not nil, counts the connections that failed after a long silence. A firewall or proxy usually drops
	// all connections at once. So after a loss, the others get only two checks until they have received something.
	// Otherwise each would add giveUp to the outage when it is next used.
	losses *atomic.Int64
}

// defaultSilenceLimits detects a dead connection in 30 s plus the time to connect. It never limits how long the
// server works. Decoding a large transaction may send nothing for minutes, and reconnecting would repeat that
// forever.
var defaultSilenceLimits = silenceLimits{
	suspect: 18 * time.Second, giveUp: 30 * time.Second, unreachable: 45 * time.Second, every: 3 * time.Second,
	losses: new(atomic.Int64),
}

// askAfter is how long a replication stream may be silent before status updates ask for a
// reply. A walsender that has nothing to send then answers at once.
const askAfter = 10 * time.Second

// activityTimeout limits one query for the server process of a silent connection.
const activityTimeout = 10 * time.Second

// SilenceError means that a connection was closed because its server process was not busy and yet sent no reply.
type SilenceError struct{ After time.Duration }

func (e *SilenceError) Error() string {
	return fmt.Sprintf("the connection to PostgreSQL is dead: nothing was received for %s, "+
		"and the server is not working on an answer", e.After.Round(time.Second))
}

// Timeout and Temporary make it a net.Error.
func (e *SilenceError) Timeout() bool { return true }

// Temporary reports true: a new connection may work.
func (e *SilenceError) Temporary() bool { return true }

// backend identifies the server process of a connection. The server's start time distinguishes servers that share
// an address.
type backend struct {
	pid     int
	started string
}

// activity is a backend's row in pg_stat_activity.
type activity struct {
	started  string // start time of the server that answered
	found    bool
	state    string // pg_stat_activity.state
	waitType string // pg_stat_activity.wait_event_type
	query    string
}

// working reports whether backend b is busy and will reply later. A backend that waits for its client or for new
// WAL has no reply outstanding.
func (a activity) working(b backend) bool {
	switch {
	case !a.found || a.started != b.started || strings.HasPrefix(a.state, "idle"):
		return false
	case strings.HasPrefix(a.query, "CREATE_REPLICATION_SLOT"):
		return true // waits for WAL, and answers nothing before the slot is ready
	}
	return a.waitType != "Client" && a.waitType != "Activity"
}

// watchedConn is a PostgreSQL connection that detects silence. Only a blocking read counts. A connection that is
// not being read, because Kafka is slow or no query runs, may be idle indefinitely.
type watchedConn struct {
	net.Conn
	limits silenceLimits
	ask    func(ctx context.Context, pid int) (activity, error)

	backend  atomic.Pointer[backend]
	opened   time.Time
	reading  atomic.Int64 // start of the blocking read, relative to opened; 0 if none
	silent   atomic.Int64 // value of reading when unexplained silence was found
	survived atomic.Int64 // value of limits.losses at the last successful read
	dead     atomic.Pointer[SilenceError]

	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex // guards closed, timer and the start of a check
	closed bool
	timer  *time.Timer
	checks sync.WaitGroup
}

func watchConn(c net.Conn, p silenceLimits, ask func(context.Context, int) (activity, error)) *watchedConn {
	if p.losses == nil {
		p.losses = new(atomic.Int64)
	}
	w := &watchedConn{Conn: c, limits: p, ask: ask, opened: time.Now()}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(p.every, w.check)
	return w
}

// now is never 0.
func (w *watchedConn) now() int64 { return max(int64(time.Since(w.opened)), 1) }

// NetConn returns the connection underneath, as tls.Conn does.
func (w *watchedConn) NetConn() net.Conn { return w.Conn }

func (w *watchedConn) Read(p []byte) (int, error) {
	w.reading.Store(w.now())
	n, err := w.Conn.Read(p)
	if err == nil {
		w.survived.Store(w.limits.losses.Load())
	} else if silence, _ := w.silence(); silence >= w.limits.suspect {
		w.limits.losses.Add(1)
	}
	w.reading.Store(0)
	if dead := w.dead.Load(); err != nil && dead != nil {
		err = dead
	}
	return n, err
}

// Close also ends a check that is running.
func (w *watchedConn) Close() error {
	w.mu.Lock()
	w.closed = true
	w.timer.Stop()
	w.mu.Unlock()
	w.cancel()
	err := w.Conn.Close()
	w.checks.Wait()
	return err
}

// silence is how long the current read has blocked, and when it began.
func (w *watchedConn) silence() (time.Duration, int64) {
	began := w.reading.Load()
	if began == 0 {
		return 0, 0
	}
	return time.Duration(w.now() - began), began
}

// suspicious is how long the server has been silent for no known reason; 0 if it is not.
func (w *watchedConn) suspicious() time.Duration {
	silence, began := w.silence()
	if began == 0 || w.silent.Load() != began {
		return 0
	}
	return silence
}

func (w *watchedConn) check() {
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return
	}
	w.checks.Add(1)
	w.mu.Unlock()
	defer w.checks.Done()
	next := w.checkOnce()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.closed && next > 0 {
		w.timer.Reset(next)
	}
}

// checkOnce returns the time until the next check, or 0 to stop checking.
func (w *watchedConn) checkOnce() time.Duration {
	silence, began := w.silence()
	b := w.backend.Load()
	suspect, limit := w.limits.suspect, w.limits.giveUp
	if w.survived.Load() != w.limits.losses.Load() {
		suspect, limit = w.limits.every, w.limits.every
	}
	if b == nil || silence < suspect {
		return w.limits.every
	}
	ctx, cancel := context.WithTimeout(w.ctx, activityTimeout)
	defer cancel()
	a, err := w.ask(ctx, b.pid)
	if err == nil && a.working(*b) {
		return w.limits.suspect
	}
	seen := w.silent.Swap(began) == began // the previous check had the same result
	if err != nil {
		limit = w.limits.unreachable
	}
	// If the query failed, the server may still be busy. The kernel closes the connection if packets are not
	// acknowledged.
	unknown := err != nil && (hasUserTimeout || IsServer(err))
	silence, reading := w.silence()
	if unknown || !seen || reading != began || silence < limit {
		return w.limits.every
	}
	w.dead.Store(&SilenceError{After: silence})
	_ = w.Conn.Close() // the read that blocks returns, and reports why
	return 0
}

// watched finds the watchedConn below TLS; nil if there is none.
func watched(c net.Conn) *watchedConn { return findLayer[*watchedConn](c) }

// findLayer returns the connection of type T that c is or wraps, or nil.
func findLayer[T net.Conn](c net.Conn) (none T) {
	for {
		if layer, ok := c.(T); ok {
			return layer
		}
		inner, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			return none
		}
		c = inner.NetConn()
	}
}

// watchConnections wraps every connection opened with cfg in a watchedConn. The checks connect with the same
// configuration.
func watchConnections(cfg *pgconn.Config, p silenceLimits) {
	dial := cfg.DialFunc
	ask := func(ctx context.Context, pid int) (activity, error) {
		side := cfg.Copy()
		// The hooks belong to the watched connection. Its owner may read rows through the frontend that was built last.
		side.DialFunc, side.AfterConnect, side.OnNotice, side.BuildFrontend = dial, nil, nil, pgproto3.NewFrontend
		delete(side.RuntimeParams, "replication")
		return queryActivity(ctx, side, pid)
	}
	cfg.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		limits := p
		if cfg.RuntimeParams["replication"] != "" {
			limits.losses = nil // a healthy stream may be silent for askAfter
			if c, err = newQuietSocket(c); err != nil {
				return nil, err
			}
		}
		return watchConn(c, limits, ask), nil
	}
}

const serverStartSQL = `extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text`

func queryActivity(ctx context.Context, cfg *pgconn.Config, pid int) (activity, error) {
	conn, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return activity{}, connectFailure(cfg, err)
	}
	defer closeQuietly(ctx, conn)
	results, err := conn.Exec(ctx, `SELECT `+serverStartSQL+`, a.pid IS NOT NULL, coalesce(a.state, ''),
       coalesce(a.wait_event_type, ''), coalesce(a.query, '')
  FROM (SELECT) one LEFT JOIN pg_catalog.pg_stat_activity a ON a.pid = `+strconv.Itoa(pid)).ReadAll()
	if err != nil {
		return activity{}, fmt.Errorf("query pg_stat_activity for process %d: %w", pid, err)
	}
	if len(results) != 1 || len(results[0].Rows) != 1 {
		return activity{}, fmt.Errorf("query pg_stat_activity for process %d: no row", pid)
	}
	row := results[0].Rows[0]
	return activity{
		started: string(row[0]), found: string(row[1]) == "t", state: string(row[2]), waitType: string(row[3]),
		query: string(row[4]),
	}, nil
}

// sameServer reports whether two connections reach the same server, by its start time. It returns true if either
// start time is unknown.
func sameServer(a, b net.Conn) bool {
	wa, wb := watched(a), watched(b)
	if wa == nil || wb == nil {
		return true
	}
	ba, bb := wa.backend.Load(), wb.backend.Load()
	return ba == nil || bb == nil || ba.started == bb.started
}
