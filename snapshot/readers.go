package snapshot

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const (
	// idleConnection is how long an idle connection stays open. The gap between two chunks is only milliseconds.
	// It is shorter than the detection of a silent connection, so a read after such an outage connects again.
	idleConnection = 15 * time.Second
	// retryInitial and retryMax limit the delay between attempts.
	retryInitial, retryMax = 50 * time.Millisecond, 5 * time.Second
	// keptArenas is per reader: one being filled, two held by the Merger.
	keptArenas = 3
	// ordersPerReader is how many orders may be queued per reader before Do blocks.
	ordersPerReader = 16
	// A failed query halves the table's chunks, at most maxHalvings times. chunksPerHalving good ones undo that.
	maxHalvings, chunksPerHalving = 16, 16
)

// ReaderOptions of Readers.
type ReaderOptions struct {
	// Connect opens a connection to the primary. A standby's snapshot does not list the transactions in progress.
	Connect replication.Connector
	// Replica, if not nil, opens a connection to the physical replica of Source that rows are read from.
	Replica replication.Connector
	Source  replication.Database
	// OnWait, if not nil, is called with the reason each time a read is retried, and with nil once none is.
	OnWait       func(error)
	N            int      // connections; at least 1
	Publications []string // those that the stream uses
	// Stalled, if not nil, reports whether delivery is stalled. An OrderWhole that waits meanwhile ends its
	// transaction, and fails with ErrReadInterrupted.
	Stalled func() bool
	Logger  zerolog.Logger
}

// Readers is a pool of connections that execute orders, each in its own transaction. Submit orders with Do, receive
// results from Chunks in any order, and release them with Recycle. Transient errors, such as lost connections and
// locked tables, are retried. Every order gets a result unless Close is called first.
type Readers struct {
	o      ReaderOptions
	orders chan *Order
	chunks chan *Chunk
	done   <-chan struct{}
	stop   context.CancelFunc
	wg     sync.WaitGroup

	keyFiles  atomic.Int64  // their size
	keepAlive time.Duration // see reader.keepAlive

	mu       sync.Mutex // guards what follows
	free     []Rows
	shapes   map[uint32]*replication.Relation
	refs     map[uint32]tableRef
	sizes    map[uint32]float64 // bytes per row in previous chunks
	setbacks map[uint32]int     // see recordOutcome
	locked   map[uint32]connect.LogLimiter
	failed   map[*reader]bool // those that retry an order
	down     string           // the kind of outage that has been logged
}

// NewReaders starts o.N readers, which connect on demand. They stop when ctx ends. The caller must call Close.
func NewReaders(ctx context.Context, o ReaderOptions) *Readers {
	n := max(1, o.N)
	ctx, stop := context.WithCancel(ctx)
	r := &Readers{
		o: o, done: ctx.Done(), stop: stop, orders: make(chan *Order, n*ordersPerReader), chunks: make(chan *Chunk, n),
		shapes: map[uint32]*replication.Relation{}, refs: map[uint32]tableRef{}, sizes: map[uint32]float64{},
		locked: map[uint32]connect.LogLimiter{}, failed: map[*reader]bool{}, setbacks: map[uint32]int{},
		keepAlive: postgres.AbandonedAfter / 4,
	}
	for range n {
		r.wg.Add(1)
		go r.work(ctx)
	}
	return r
}

// Do submits an order. It only blocks if there are many more orders than readers.
func (r *Readers) Do(order *Order) {
	select {
	case r.orders <- order:
	case <-r.done:
	}
}

// Chunks returns the channel of results. It is never closed.
func (r *Readers) Chunks() <-chan *Chunk { return r.chunks }

// Recycle releases a chunk, which must not be used afterwards. An OrderWhole blocks while two of its pieces are not
// recycled.
func (r *Readers) Recycle(c *Chunk) {
	if c.slot != nil {
		<-c.slot
		c.slot = nil
	}
	rows := c.Rows
	c.Rows, c.Xmins = Rows{}, nil
	r.putRows(rows, c.Order.Bytes)
}

// putRows keeps an arena for reuse, unless a large row made it grow far beyond the chunk limit.
func (r *Readers) putRows(rows Rows, limit int64) {
	if rows.arena == nil || limit > 0 && int64(cap(rows.arena)) > 2*limit {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.free) < keptArenas*max(1, r.o.N) {
		r.free = append(r.free, rows)
	}
}

func (r *Readers) getRows(columns int) Rows {
	r.mu.Lock()
	defer r.mu.Unlock()
	var rows Rows
	if n := len(r.free); n > 0 {
		rows, r.free[n-1] = r.free[n-1], Rows{}
		r.free = r.free[:n-1]
	}
	rows.Reset(columns)
	return rows
}

// Close stops the readers and waits for them. Unfinished orders get no result.
func (r *Readers) Close() {
	r.stop()
	r.wg.Wait()
}

// work runs one reader.
func (r *Readers) work(ctx context.Context) {
	defer r.wg.Done()
	w := &reader{r: r, ctx: ctx, outdated: map[uint32]string{}}
	defer w.disconnect()
	idle := time.NewTimer(idleConnection)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-idle.C:
			w.disconnect()
		case <-postgres.Wanted(cmp.Or(w.primary, w.conn)):
			w.disconnect()
		case o := <-r.orders:
			w.executeWithRetry(o)
			idle.Reset(idleConnection)
		}
	}
}

// executeWithRetry executes an order, and retries transient errors indefinitely.
func (w *reader) executeWithRetry(o *Order) {
	backoff := connect.Backoff{Initial: retryInitial, Max: retryMax}
	defer w.setFailure(nil)
	w.r.assumeRef(o.Table)
	for w.ctx.Err() == nil {
		if o.Cancelled() {
			w.send(&Chunk{Order: o, Last: true})
			return
		}
		used := w.conn != nil
		err := w.attempt(o)
		if err == nil || w.ctx.Err() != nil {
			w.r.recovered()
			return
		}
		var fatal *fatalError
		switch {
		case errors.As(err, &fatal):
			w.send(&Chunk{Order: o, Err: fatal.err})
			return
		case errors.Is(err, errMoved), errors.Is(err, errStop):
		case used && w.conn == nil && !isUnfitServer(err):
			// An idle connection may have been closed long ago. That is not an outage.
		default:
			w.r.logFailure(err, o)
			w.setFailure(err)
			o.failure.Store(&err)
		}
		if w.headSent {
			w.send(&Chunk{Order: o, Broken: true})
			return
		}
		if backoff.Wait(w.ctx) != nil {
			return
		}
	}
}

// send sends a result. It returns false if the readers are closing.
func (w *reader) send(c *Chunk) bool {
	select {
	case w.r.chunks <- c:
		return true
	case <-w.ctx.Done():
		return false
	}
}

// setFailure records why the reader retries its order, or that it does not.
func (w *reader) setFailure(err error) {
	r := w.r
	r.mu.Lock()
	defer r.mu.Unlock()
	ends := r.failed[w] && len(r.failed) == 1
	if delete(r.failed, w); err != nil {
		r.failed[w] = true
	}
	if r.o.OnWait != nil && (err != nil || ends) {
		r.o.OnWait(err)
	}
}

// logFailure logs a failed read once per outage. It logs a locked table periodically.
func (r *Readers) logFailure(err error, o *Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if replication.IsLocked(err) {
		if limiter := r.locked[o.Table.OID]; limiter.Allow(time.Now()) {
			r.locked[o.Table.OID] = limiter
			r.o.Logger.Warn().Str("table", o.Table.String()).
				Msg("snapshot is waiting for a table lock; look for an AccessExclusiveLock in pg_locks")
		}
		return
	}
	kind := "failure"
	if state, ok := errors.AsType[replicaState](err); ok {
		kind = string(state)
	}
	if r.down == kind {
		return
	}
	r.down = kind
	r.o.Logger.Warn().Err(err).Str("table", o.Table.String()).Msg("snapshot read failed; retrying")
}

// describeFailure returns the cause of a stall for the error of an order that is retried.
func describeFailure(err error) string {
	switch {
	case replication.IsLocked(err):
		return "the table is locked; end the transaction that has its AccessExclusiveLock in pg_locks"
	case replication.HasCode(err, replication.CodeSerializationFailure): // a conflict with recovery
		return "the replica cancels its query; set hot_standby_feedback = on there, or raise max_standby_streaming_delay"
	}
	return err.Error()
}

func (r *Readers) recovered() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down != "" {
		r.down = ""
		r.o.Logger.Info().Msg("snapshot reads resumed")
	}
}

// cacheShape makes d reuse the previous Relation if that is unchanged, so that cached plans stay valid.
func (r *Readers) cacheShape(d *description) {
	r.mu.Lock()
	defer r.mu.Unlock()
	oid := d.table.OID
	r.refs[oid] = d.table.ref()
	if known := r.shapes[oid]; known != nil && sameRelation(known, d.shape.Relation) {
		d.shape.Relation = known
		return
	}
	r.shapes[oid] = d.shape.Relation
}

// assumeRef spares a table's first order the lookup of its name. reader.begin checks each name under its lock.
func (r *Readers) assumeRef(t Table) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.refs[t.OID]; !known && t.Schema != "" && t.Name != "" {
		r.refs[t.OID] = tableRef{t.Schema, t.Name, t.Partitioned}
	}
}

func (r *Readers) cachedRef(oid uint32) (tableRef, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, ok := r.refs[oid]
	return p, ok
}

func (r *Readers) forget(oid uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.refs, oid)
}

// rowLimit estimates from previous chunks how many rows fit into the order's byte limit. That avoids reading too
// much and cancelling the query.
func (r *Readers) rowLimit(o *Order) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	size := r.sizes[o.Table.OID]
	if o.Bytes <= 0 || size <= 0 {
		return o.Rows
	}
	fit := max(1, int(min(float64(o.Bytes)/size, 1<<30)))
	if o.Rows <= 0 || fit < o.Rows {
		return fit
	}
	return o.Rows
}

// recordRowSize updates the table's estimated row size.
func (r *Readers) recordRowSize(o *Order, rows *Rows) {
	if rows.Len() == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	size := float64(max(1, rows.Bytes())) / float64(rows.Len())
	if before := r.sizes[o.Table.OID]; before > size {
		size = (before + size) / 2 // increase immediately, decrease gradually
	}
	r.sizes[o.Table.OID] = size
}

// recordOutcome adapts the size of a table's chunks to the result of a query. A replica or a proxy may end every query
// that takes too long.
func (r *Readers) recordOutcome(o *Order, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch n := r.setbacks[o.Table.OID]; {
	case err == nil && n > 0:
		r.setbacks[o.Table.OID] = n - 1
	case err != nil && isTransient(err):
		r.setbacks[o.Table.OID] = min(n+chunksPerHalving, maxHalvings*chunksPerHalving)
	}
}

// shrunk returns a limit of an order after the halvings of its table. 0 stands for no limit.
func (r *Readers) shrunk(o *Order, limit int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	halvings := (r.setbacks[o.Table.OID] + chunksPerHalving - 1) / chunksPerHalving
	return max(limit>>halvings, min(limit, 1))
}
