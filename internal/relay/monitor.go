package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// monitorTimeout limits one round of the monitor.
const monitorTimeout = 20 * time.Second

// earlyRounds is how many rounds would fit into Intervals.Sample if each came as early as it can.
const earlyRounds = 20

// monitor polls the database on its own connection. It measures the lag, finds the horizons of publications, surveys
// the tables, and keeps the publications up to date. The stream never waits for it.
type monitor struct {
	slot      string
	intervals Intervals
	conns     monitorConns
	horizons  horizonFinder
	reread    rereadWatch
	tables    tableSync
	gate      QuietGate
	poller    *capture.CatalogWatcher
	sender    *ownership.Sender
	isrShort  func() int64
	status    *statusBoard
	inbox     inbox
	log       zerolog.Logger

	problem     string // the last error logged; empty if healthy
	pollIsEarly bool   // that of the current round
}

func (m *monitor) run(ctx context.Context) {
	tick := time.NewTicker(m.intervals.Sample)
	defer tick.Stop()
	defer m.conns.close(ctx, m.log)
	var polledAt time.Time
	for cause := onTime; ; {
		isDue := time.Since(polledAt) >= m.intervals.Catalog
		m.pollIsEarly = cause == forRepair && !isDue
		catalog, err := m.nextRound(ctx, isDue || m.pollIsEarly)
		if catalog && isDue { // early polls leave the regular ones alone, because others count those as time
			polledAt = time.Now()
		}
		if err == nil && catalog { // other rounds check too little to clear a problem
			m.clearProblem()
		} else if err != nil && ctx.Err() == nil {
			m.handleError(ctx, err)
		}
		// A stream of new waits may only double the rounds.
		hasNewWait := cause != forWait && err == nil && m.poller.HasNewWait()
		if cause = m.awaitRound(ctx, tick.C, hasNewWait); ctx.Err() != nil {
			return
		}
	}
}

// roundCause is why a round begins when it does.
type roundCause int

const (
	onTime    roundCause = iota
	forWait              // a read waits for the running transactions
	forRepair            // a repair waits for a catalog poll
)

// awaitRound returns when the next round is due, or ctx has ended.
func (m *monitor) awaitRound(ctx context.Context, tick <-chan time.Time, hasNewWait bool) roundCause {
	if connect.Sleep(ctx, m.intervals.Sample/earlyRounds) != nil || hasNewWait {
		return forWait
	}
	select {
	case <-m.poller.Awaited:
		return forRepair
	case <-tick:
	case <-ctx.Done():
	}
	return onTime
}

// nextRound does one round, and reports whether it has included a catalog poll.
func (m *monitor) nextRound(ctx context.Context, pollDue bool) (polled bool, err error) {
	if !pollDue {
		return false, m.round(ctx, false)
	}
	end, allowed, err := m.intervals.CatalogHold.Begin()
	if err != nil {
		return false, err
	}
	if allowed {
		defer end()
	}
	return allowed, m.round(ctx, allowed)
}

// round does one round of polling. If catalog is false, it skips the tables and publications.
func (m *monitor) round(sessionCtx context.Context, catalog bool) error {
	ctx, cancel := context.WithTimeout(sessionCtx, monitorTimeout)
	defer cancel()
	conn, err := m.conns.toSource(ctx)
	m.status.connected.Source.Store(err == nil)
	if err != nil {
		return err
	}
	wal, err := replication.ReadWAL(ctx, conn, m.slot)
	if err != nil {
		return err
	}
	var slot replication.Slot
	if wal.Limit >= 0 && wal.Retained > wal.Limit { // below the limit, its WAL is reserved
		if slot, _, err = replication.ReadSlot(ctx, conn, m.slot); err != nil {
			return err
		}
	}
	m.status.setSlot(slot)
	m.status.setRetained(wal)
	m.status.setLag(m.status.measureLag(wal.End, wal.Now), m.isrShort())
	if err := m.watchReread(ctx, conn, wal); err != nil {
		return err
	}
	if err := m.findHorizons(ctx, conn); err != nil {
		return err
	}
	var poll catalogPoll
	if catalog {
		if poll, err = m.beginCatalogPoll(ctx, conn, wal); err != nil {
			return err
		}
	}
	primaryConn, err := m.conns.toPrimary(ctx)
	if err != nil {
		return err
	}
	u, err := m.poller.Poll(ctx, conn, primaryConn, poll.surveyed != nil)
	if err != nil {
		return err
	}
	if catalog && poll.surveyed == nil {
		m.poller.Repeat(&u, poll.repeated)
	}
	if catalog && m.pollIsEarly {
		u.MarkEarly()
	}
	if catalog {
		if u.Updated, err = absent.UpdatedTables(ctx, primaryConn, m.tables.unmarkedOutboxes()); err != nil {
			return err
		}
	}
	found := update{tables: u}
	if wal.Retained > 0 {
		found.restartLSN = wal.End - checkpoint.LSN(wal.Retained)
	}
	if err := m.sendFindings(sessionCtx, conn, found); err != nil {
		return err
	}
	if !catalog {
		return nil
	}
	m.tables.endSeries(poll.surveyed, m.pollIsEarly, wal.End, m.status.committedLSN())
	return m.finishCatalogPoll(ctx, conn, poll.surveyed)
}

// sendFindings waits for the loop without a timeout, because findings are not repeated. It measures the lag meanwhile.
func (m *monitor) sendFindings(ctx context.Context, conn *replication.Conn, found update) error {
	for {
		select {
		case m.inbox.updates <- found:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(m.intervals.Sample):
		}
		queryCtx, cancel := context.WithTimeout(ctx, monitorTimeout)
		wal, err := replication.ReadWAL(queryCtx, conn, m.slot)
		cancel()
		if err != nil {
			m.inbox.send(ctx, found)
			return err
		}
		m.status.setRetained(wal)
		m.status.setLag(m.status.measureLag(wal.End, wal.Now), m.isrShort())
	}
}

func (m *monitor) handleError(ctx context.Context, err error) {
	if errors.Is(err, survey.ErrHeld) || errors.Is(err, errTopicUnblocked) || errors.Is(err, capture.ErrHiddenRenamed) {
		m.inbox.send(ctx, update{fatal: err})
		return
	}
	refusal := checkpoint.IsRefusal(err)
	if err.Error() != m.problem {
		m.problem = err.Error()
		p := connector.Describe(err)
		if refusal {
			p.Message.Runbook = "" // Describe names the section about a refused start, but the stream runs
			m.status.setProblem(p)
			m.log.Error().Err(err).Msg("a configured table is not captured; the next start may be refused")
		} else {
			problem.Line(m.log, p.Code, nil).Err(err).Msg("catalog poll failed; retrying")
		}
	}
	if _, ok := errors.AsType[*replication.OwnerError](err); ok { // another connector manages the publication now
		m.inbox.send(ctx, update{fatal: err})
	}
	if replication.IsShutdown(err) {
		m.inbox.send(ctx, update{shutdown: err})
	}
	if !refusal {
		m.conns.close(ctx, m.log)
	}
}

func (m *monitor) clearProblem() {
	if m.problem != "" {
		m.problem = ""
		m.status.setProblem(problem.Problem{})
		m.log.Info().Msg("catalog poll works again")
	}
}

// horizonFinder is the state of findHorizons.
type horizonFinder struct {
	pending []checkpoint.Publication // without a horizon
	bound   checkpoint.XID           // from OpenHorizon; 0 before
}

func newHorizonFinder(all []checkpoint.Publication) horizonFinder {
	known := func(p checkpoint.Publication) bool { return p.Horizon != 0 }
	return horizonFinder{pending: slices.DeleteFunc(slices.Clone(all), known)}
}

// findHorizons finds the horizon of publications that are newer than the slot. It is the end of WAL once all
// transactions that were running at their creation have ended.
func (m *monitor) findHorizons(ctx context.Context, conn *replication.Conn) (err error) {
	h := &m.horizons
	if len(h.pending) == 0 {
		return nil
	}
	if h.bound == 0 {
		if h.bound, err = replication.OpenHorizon(ctx, conn); err != nil {
			return err
		}
	}
	lsn, reached, running, err := replication.HorizonReached(ctx, conn, h.bound)
	if err != nil {
		return err
	}
	if !reached {
		m.status.setWaiting(describe(running))
		return nil
	}
	m.status.setWaiting(nil)
	for _, p := range h.pending {
		p.Horizon = lsn
		m.log.Info().Str("publication", p.Name).Stringer("lsn", lsn).Msg(logmsg.PublicationHorizon)
		m.inbox.horizons <- p
	}
	h.pending = nil
	return nil
}

func describe(running []replication.RunningTransaction) []string {
	list := make([]string, len(running))
	for i, t := range running {
		list[i] = t.String()
	}
	return list
}

// monitorConns opens the monitor's connections on demand.
type monitorConns struct {
	open    replication.Connector
	primary *primary // nil if tables are read from the server that streams

	sourceConn, primaryConn *replication.Conn
}

func (c *monitorConns) toSource(ctx context.Context) (_ *replication.Conn, err error) {
	if c.sourceConn == nil {
		if c.sourceConn, err = c.open(ctx); err != nil {
			return nil, err
		}
	}
	postgres.EnableRelist(c.sourceConn)
	return c.sourceConn, nil
}

// toPrimary returns a connection to the server that tables are read from. Call toSource first.
func (c *monitorConns) toPrimary(ctx context.Context) (_ *replication.Conn, err error) {
	if c.primary == nil {
		return c.sourceConn, nil
	}
	if c.primaryConn == nil {
		c.primaryConn, err = c.primary.connect(ctx)
		return c.primaryConn, err
	}
	return c.primaryConn, c.primary.alive(ctx)
}

func (c *monitorConns) close(ctx context.Context, log zerolog.Logger) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	for _, conn := range []*replication.Conn{c.sourceConn, c.primaryConn} {
		if conn == nil {
			continue
		}
		if err := conn.Close(ctx); err != nil {
			log.Debug().Err(err).Msg("monitor connection closed")
		}
	}
	c.sourceConn, c.primaryConn = nil, nil
}

// requestLoader also tracks the connection, because an idle connector has no other regular contact with Kafka.
func requestLoader(store *kafka.Store, status *statusBoard) capture.RequestLoader {
	return func(ctx context.Context, from int64) (snapshot.RequestBatch, error) {
		list, next, err := store.Requests(ctx, from)
		status.connected.Kafka.Store(err == nil || errors.Is(err, context.Canceled))
		if err == nil {
			status.kafkaAnswered.Store(time.Now().UnixNano())
		}
		return snapshot.RequestBatch{Requests: list, From: from, Next: next}, onKafka(err)
	}
}

// watchRequests polls for snapshot requests. It has its own goroutine, so a stalled Kafka cannot block the monitor.
func watchRequests(
	ctx context.Context, load capture.RequestLoader, from int64, interval time.Duration, to inbox, log zerolog.Logger,
) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var outage connect.Outage
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		b, err := load(ctx, from)
		if err != nil {
			if ctx.Err() == nil && outage.Fail(time.Now(), err.Error()) {
				log.Warn().Err(err).Msg("cannot read snapshot requests; retrying")
			}
			continue
		}
		outage.End()
		to.send(ctx, update{tables: capture.Update{Requests: b}})
		from = b.Next
	}
}
