package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/pgsession"
	"github.com/walrelay/walrelay/replication"
)

// Pending counts the outbox rows whose events are not in Kafka and measures the age of the oldest. It queries the
// tables, so it also works while Kafka is down or another instance holds the slot.
type Pending struct {
	rows, oldest *prometheus.GaugeVec
	log          zerolog.Logger
	tables       TableLister

	counted map[string]bool
	since   map[string]time.Time // for tables without a time column: when pending rows were first seen
	outage  connect.Outage

	mu     sync.Mutex
	counts []Count
}

// Count is the latest measurement of one table.
type Count struct {
	Table  string
	Rows   int64
	Oldest float64 // seconds; 0 if no row is pending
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
		rows: promauto.With(reg).NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_outbox_pending_rows",
			Help: "Rows of an outbox table that are not marked, or not deleted, yet.",
		}, []string{"table"}),
		oldest: promauto.With(reg).NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_outbox_oldest_pending_seconds",
			Help: "Age of the oldest pending outbox row; 0 if there is none.",
		}, []string{"table"}),
		counted: map[string]bool{}, since: map[string]time.Time{},
	}
}

// TableLister lists the tables to count. It may return some tables together with an error about others.
type TableLister func(ctx context.Context, conn *pgx.Conn) ([]Table, error)

// Run counts until ctx ends.
func (p *Pending) Run(ctx context.Context, primary replication.Connector, tables TableLister, log zerolog.Logger) {
	p.tables, p.log = tables, log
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
		if _, ok := pgsession.Idle(ctx, conn, release, time.After(pause)); !ok {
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
	_ = pgsession.Close(ctx, conn) // nothing depends on it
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
	tables, problem := pgsession.Get(ctx, conn, func() ([]Table, error) { return p.tables(ctx, conn) })
	if problem != nil && len(tables) == 0 {
		return problem
	}
	limit := pgsession.Settings{"statement_timeout": fmt.Sprint(pendingTimeout.Milliseconds())}
	if err := pgsession.Set(ctx, conn, limit); err != nil {
		return fmt.Errorf("set statement_timeout: %w", err)
	}
	if problem == nil { // otherwise the list is incomplete
		p.forget(tables)
	}
	var counts []Count
	problems := []error{problem}
	for i := range tables {
		w, err := pgsession.Get(ctx, conn, func() (Count, error) { return p.count(ctx, conn, &tables[i]) })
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
	for name := range p.counted {
		if !slices.ContainsFunc(tables, func(t Table) bool { return t.String() == name }) {
			p.rows.DeleteLabelValues(name)
			p.oldest.DeleteLabelValues(name)
			delete(p.counted, name)
			delete(p.since, name)
		}
	}
}

// count measures one table and sets its metrics. It uses the same condition as marking, so a partial index applies:
// CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL.
func (p *Pending) count(ctx context.Context, conn *pgx.Conn, t *Table) (Count, error) {
	oldest := "NULL::pg_catalog.float8"
	// Subtract epochs, because subtracting an infinite timestamp is an error.
	if t.Created != "" {
		oldest = fmt.Sprintf("(extract(epoch FROM pg_catalog.now()) - "+
			"extract(epoch FROM min(t.%s)))::pg_catalog.float8", pgx.Identifier{t.Created}.Sanitize())
	}
	var rows int64
	var seconds *float64
	sql := fmt.Sprintf("SELECT count(*), %s FROM %s t WHERE %s", oldest, t.SQL(), t.NotPublished())
	err := conn.QueryRow(ctx, sql).Scan(&rows, &seconds)
	if err != nil {
		err = fmt.Errorf("count pending rows of %s: %w", t.String(), err)
		if isTimeout(err) {
			err = fmt.Errorf("%w; an index such as CREATE INDEX ON %s (…) WHERE %s makes it cheap",
				err, t.PrintableSQL(), t.NotPublished())
		}
		return Count{}, err
	}
	name := t.String()
	p.counted[name] = true
	p.rows.WithLabelValues(name).Set(float64(rows))
	age := p.age(name, rows, seconds, time.Now())
	p.oldest.WithLabelValues(name).Set(age)
	return Count{Table: name, Rows: rows, Oldest: age}, nil
}

// age returns the age of the oldest pending row. Without a time column it counts from when pending rows were first
// seen, which is a lower bound.
func (p *Pending) age(table string, rows int64, seconds *float64, now time.Time) float64 {
	if rows == 0 {
		delete(p.since, table)
		return 0
	}
	if seconds != nil {
		return max(*seconds, 0)
	}
	if _, ok := p.since[table]; !ok {
		p.since[table] = now
	}
	return now.Sub(p.since[table]).Seconds()
}
