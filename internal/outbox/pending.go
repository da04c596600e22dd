package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Pending counts the outbox rows whose events are not in Kafka and measures the age of the oldest. It queries the
// tables, so it also works while Kafka is down or another instance holds the slot.
type Pending struct {
	// SkippedInserts is for Inserts.
	SkippedInserts *prometheus.CounterVec

	rows, oldest *prometheus.GaugeVec
	log          zerolog.Logger
	tables       TableLister

	counted map[string]*ager
	offsets []float64 // see likelyOffsets; nil until a table needs them in this round
	outage  connect.Outage

	mu        sync.Mutex
	counts    []Count
	kept      Kept
	skipped   Skipped
	keptUntil checkpoint.LSN
	rewritten []problem.Problem // one for each table

	reconnect atomic.Pointer[context.CancelFunc] // set by Run
}

// Count is the latest measurement of one table.
type Count struct {
	Table  string  `json:"table"`
	Rows   int64   `json:"pending_rows"`
	Oldest float64 `json:"oldest_pending_seconds"` // 0 if no row is pending

	warning *problem.Problem // about rows that were kept or skipped
}

// Warnings returns what the operator must know about rewritten rows, and about the rows that the counts leave out. Kafka
// has the stream up to delivered. While events of the latter may be undelivered, it omits them: the remedy would delete
// those rows too. It is safe for concurrent use.
func (p *Pending) Warnings(delivered checkpoint.LSN) (list []problem.Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list = slices.Clone(p.rewritten)
	if delivered < p.keptUntil {
		return list
	}
	for _, c := range p.counts {
		if c.warning != nil {
			list = append(list, *c.warning)
		}
	}
	return list
}

// addRewritten logs and keeps a table's first warning about changed rows, for the life of the process.
func (p *Pending) addRewritten(w problem.Problem, log zerolog.Logger) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.ContainsFunc(p.rewritten, func(known problem.Problem) bool { return known.Table() == w.Table() }) {
		p.rewritten = append(p.rewritten, w)
		problem.LogNew(log, nil, []problem.Problem{w})
	}
}

// SetKept makes the next counts leave rows out, which were written before walEnd. It is safe for concurrent use.
func (p *Pending) SetKept(kept Kept, skipped Skipped, walEnd checkpoint.LSN) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept, p.skipped, p.keptUntil = kept, skipped, walEnd
}

// Counts returns the latest measurements. It is safe for concurrent use.
func (p *Pending) Counts() []Count {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.counts)
}

const (
	// pendingInterval is the minimum pause between counts. Counting takes at most 1/pendingShare of the time: a
	// count that took one second is repeated after 50 seconds.
	pendingInterval = 5 * time.Second
	pendingShare    = 50
	// pendingTimeout cancels a count that scans a large table because an index is missing.
	pendingTimeout = 5 * time.Second
)

// NewPending creates a Pending and its metrics.
func NewPending(reg prometheus.Registerer) *Pending {
	return &Pending{
		SkippedInserts: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_outbox_skipped_inserts_total",
			Help: "Rows that were inserted already marked, and are no events because of marked-inserts: skip.",
		}, []string{"table"}),
		rows: promauto.With(reg).NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_outbox_pending_rows",
			Help: "Rows of an outbox table that are not marked, or not deleted, yet.",
		}, []string{"table"}),
		oldest: promauto.With(reg).NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_outbox_oldest_pending_seconds",
			Help: "Age of the oldest pending outbox row; 0 if there is none.",
		}, []string{"table"}),
		counted: map[string]*ager{},
	}
}

// TableLister lists the tables to count. It may return some tables together with an error about others.
type TableLister func(ctx context.Context, conn *pgx.Conn) ([]Table, error)

// Run counts until ctx ends.
func (p *Pending) Run(ctx context.Context, primary replication.Connector, tables TableLister, log zerolog.Logger) {
	p.tables, p.log = tables, log
	for ctx.Err() == nil {
		connected, cancel := context.WithCancel(ctx)
		p.reconnect.Store(&cancel)
		p.countRepeatedly(connected, primary)
		cancel()
	}
}

// SessionEnded closes the connection of Run if err shows that its server is the wrong one, or waits for it to stop. It
// is safe for concurrent use.
func (p *Pending) SessionEnded(err error) {
	if cancel := p.reconnect.Load(); cancel != nil && replication.MustLeave(err) {
		(*cancel)()
	}
}

func (p *Pending) countRepeatedly(ctx context.Context, primary replication.Connector) {
	var conn *pgx.Conn
	release := func(ctx context.Context) {
		closeQuietly(ctx, conn)
		conn = nil
	}
	defer release(ctx)
	for {
		pause := pendingInterval
		var err error
		if conn == nil {
			conn, err = open(ctx, primary)
		}
		if err == nil {
			began := time.Now()
			if err = p.countAll(ctx, conn); !conn.IsClosed() { // a hung connection put no load on the server
				pause = max(pause, pendingShare*time.Since(began))
			}
		}
		if ctx.Err() != nil {
			return
		}
		p.report(err)
		if conn != nil && conn.IsClosed() {
			conn = nil
		}
		if _, ok := postgres.Idle(ctx, conn, release, time.After(pause)); !ok {
			return
		}
	}
}

func closeQuietly(ctx context.Context, conn *pgx.Conn) {
	if conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = postgres.Close(ctx, conn) // nothing depends on it
}

// report logs when counting fails and when it recovers.
func (p *Pending) report(err error) {
	switch {
	case err == nil && p.outage.Active():
		p.outage.End()
		p.log.Info().Msg("counting pending outbox rows again")
	case err != nil && p.outage.Fail(time.Now(), err.Error()):
		p.log.Warn().Err(err).Msg("pending outbox rows cannot be counted; their metrics are stale")
	}
}

func (p *Pending) countAll(ctx context.Context, conn *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, 2*statementTimeout)
	defer cancel()
	tables, listErr := postgres.Get(ctx, conn, func() ([]Table, error) { return p.tables(ctx, conn) })
	if listErr != nil && len(tables) == 0 {
		return listErr
	}
	limit := postgres.Settings{"statement_timeout": fmt.Sprint(pendingTimeout.Milliseconds())}
	if err := postgres.Set(ctx, conn, limit); err != nil {
		return fmt.Errorf("set statement_timeout: %w", err)
	}
	if listErr == nil { // otherwise the list is incomplete
		p.forget(tables)
	}
	p.offsets = nil
	defer postgres.ReadTogether(conn, nil).End() // for the next transaction id
	var counts []Count
	problems := []error{listErr}
	for i := range tables {
		w, err := postgres.Get(ctx, conn, func() (Count, error) { return p.count(ctx, conn, &tables[i]) })
		if err == nil {
			counts = append(counts, w)
			continue
		}
		problems = append(problems, err)
		if isConnectionError(err) {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts = counts
	return errors.Join(problems...)
}

// forget removes the metrics of dropped tables.
func (p *Pending) forget(tables []Table) {
	exists := map[string]bool{}
	for i := range tables {
		exists[tables[i].String()] = true
	}
	for name := range p.counted {
		if !exists[name] {
			p.rows.DeleteLabelValues(name)
			p.oldest.DeleteLabelValues(name)
			delete(p.counted, name)
		}
	}
}

// count measures one table and sets its metrics. It uses the same condition as marking, so a partial index applies:
// CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL.
func (p *Pending) count(ctx context.Context, conn *pgx.Conn, t *Table) (Count, error) {
	p.mu.Lock()
	before, describe := p.skipped[t.OID], skippedNote
	if below := p.kept[t.OID]; below != 0 { // it is the later bound
		before, describe = checkpoint.CatalogPoll{Horizon: below}, keptWarning
	}
	p.mu.Unlock()
	kept, err := t.olderSQL(ctx, conn, before)
	if err != nil {
		return Count{}, err
	}
	r, keptRows, err := readPending(ctx, conn, t, kept)
	if err != nil {
		return Count{}, err
	}
	if r.local && r.oldest != nil && p.offsets == nil {
		if p.offsets, err = likelyOffsets(ctx, conn); err != nil {
			return Count{}, err
		}
	}
	name := t.String()
	if p.counted[name] == nil {
		p.counted[name] = &ager{}
	}
	c := Count{Table: name, Rows: r.rows, Oldest: p.counted[name].age(r, p.offsets)}
	p.rows.WithLabelValues(name).Set(float64(c.Rows))
	p.oldest.WithLabelValues(name).Set(c.Oldest)
	if keptRows > 0 {
		c.warning = new(describe(t, kept))
	}
	return c, nil
}

// readPending reads the unmarked rows. Those for which the condition kept holds are only counted, separately.
func readPending(ctx context.Context, conn *pgx.Conn, t *Table, kept string) (r reading, keptRows int64, err error) {
	created := "NULL::pg_catalog.timestamptz"
	if t.Created != "" {
		created = "t." + pgx.Identifier{t.Created}.Sanitize()
	}
	// Read epochs, because subtracting an infinite timestamp is an error.
	sql := fmt.Sprintf(`SELECT count(*) FILTER (WHERE NOT kept), count(*) FILTER (WHERE kept),
       extract(epoch FROM pg_catalog.now())::pg_catalog.float8,
       extract(epoch FROM min(created) FILTER (WHERE NOT kept))::pg_catalog.float8,
       extract(epoch FROM max(created) FILTER (WHERE NOT kept))::pg_catalog.float8,
       pg_catalog.pg_typeof(min(created)) = 'pg_catalog.timestamp'::pg_catalog.regtype
  FROM (SELECT %s, %s FROM %s t WHERE %s) unmarked (created, kept)`, created, kept, t.SQL(), t.NotPublished())
	err = conn.QueryRow(ctx, sql).Scan(&r.rows, &keptRows, &r.now, &r.oldest, &r.newest, &r.local)
	if err == nil {
		return r, keptRows, nil
	}
	err = fmt.Errorf("count pending rows of %s: %w", t.String(), err)
	if isTimeout(err) {
		err = fmt.Errorf("%w; an index such as CREATE INDEX ON %s (…) WHERE %s makes it cheap",
			err, t.PrintableSQL(), t.NotPublished())
	}
	return r, 0, err
}
