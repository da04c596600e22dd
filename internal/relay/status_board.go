package relay

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// statusBoard collects what the session, the loop and the monitor report, for Status and the metrics. It is safe for
// concurrent use, except where noted.
type statusBoard struct {
	log     zerolog.Logger
	metrics *metrics

	stall         connector.Stall
	kafkaAnswered atomic.Int64 // when the requests were last read, in Unix nanoseconds
	kafka         kafka.Trouble
	supervisor    *connector.Supervisor
	connected     connector.Connections
	event         *undelivered.WaitBoard
	deadEvents    *undelivered.LedgerBoard
	events        atomic.Pointer[kafka.EventTopics]  // of the latest session, or nil
	stream        atomic.Pointer[replication.Stream] // the one that holds the slot, or nil
	rereadAt      atomic.Uint64                      // see rereadWatch
	lag           lagMeter                           // only for the monitor

	mu        sync.Mutex
	status    Status
	committed checkpoint.Position
	sampled   bool      // the lag was measured in the running session
	sampledAt time.Time // when the lag was last measured, or the process started
	// undelivered is when the first delivery since the last successful one began, or zero.
	undelivered time.Time

	// Each of these has one writer, which replaces it.
	failure      []problem.Problem // why the last session ended, or the catalog poll is refused
	warnings     []problem.Problem // about the configuration
	senders      []problem.Problem // other connectors double the events
	slot         []problem.Problem // see SlotProblems
	readWait     []problem.Problem // why a table cannot be read at the moment
	rereading    []string          // see rereadWatch
	markProblem  string            // why delivered outbox rows cannot be marked
	marksBlocked bool              // the stream waits for marks

	// For currentWait and waitLog.
	startingSince time.Time
	resumeBy      time.Time // see backlogRead
	serverWarning serverWarning
	standbyWait   standbyWait
	deliveries    uint64
}

func newStatusBoard(reg prometheus.Registerer, log zerolog.Logger) *statusBoard {
	b := &statusBoard{log: log, status: Status{Phase: connector.PhaseStarting, Since: time.Now()}, sampledAt: time.Now()}
	b.metrics = newMetrics(reg, func() (float64, float64) {
		b.mu.Lock()
		defer b.mu.Unlock()
		seconds, catchUp := b.lagNow(time.Now())
		return seconds, float64(catchUp)
	})
	b.supervisor, b.event = connector.NewSupervisor(reg, log), undelivered.NewWaitBoard(reg, log)
	b.deadEvents = undelivered.NewLedgerBoard(reg)
	b.connected.Register(reg, &b.stall)
	return b
}

// current returns a copy of the status, without its problems.
func (b *statusBoard) current() Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.status
	s.WaitingFor = slices.Clone(s.WaitingFor)
	if b.sampled {
		s.WaitingFor = append(s.WaitingFor, b.rereading...)
	}
	if events := b.events.Load(); events != nil {
		s.WaitingFor = append(s.WaitingFor, events.Creating()...)
	}
	s.LagSeconds, s.CatchUp = b.lagNow(time.Now())
	s.WaitingEvent = b.waitingEvent(time.Now())
	return s
}

// problems returns those of the connector as a whole, and the warnings about its configuration.
func (b *statusBoard) problems() []problem.Problem {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := slices.Concat(b.failure, b.warnings, b.readWait, b.currentWait(time.Now()).Problems())
	list = append(list, b.deadEvents.Problems()...)
	add := func(code problem.Code, text string) { list = append(list, problem.Problem{Code: code, Text: text}) }
	if events := b.events.Load(); events != nil {
		list = append(list, events.Warnings()...)
	}
	if b.markProblem != "" {
		add(problem.OutboxMarks, b.markProblem)
	}
	if b.marksBlocked {
		add(problem.OutboxMarks, "delivery is paused until the delivered outbox rows are marked")
	}
	if stream := b.stream.Load(); stream != nil {
		if silent := stream.Silent(); silent > 0 { // the connection is closed soon, and the next session opens another
			add(problem.SourceUnreachable, fmt.Sprintf(
				"nothing was received from PostgreSQL for %s, although a reply was requested", silent.Round(time.Second)))
		}
	}
	if b.sampled {
		list = slices.Concat(list, b.slot, b.senders)
	}
	return list
}

// lagNow returns the last sample while the stream runs. Otherwise the lag grows from that sample and never catches up.
// A standby instance has no lag, because another instance delivers. b.mu must be held.
func (b *statusBoard) lagNow(now time.Time) (seconds float64, catchUp Seconds) {
	switch {
	case b.sampled || b.status.Phase == connector.PhaseStopped:
		return b.status.LagSeconds, b.status.CatchUp
	case b.status.Phase == connector.PhaseStandby:
		return 0, 0
	}
	return b.status.LagSeconds + now.Sub(b.sampledAt).Seconds(), Seconds(math.Inf(1))
}

// recovered reports that a session is streaming or standing by.
func (b *statusBoard) recovered() {
	b.setProblem(problem.Problem{})
	b.setWaiting(nil)
	b.supervisor.Recovered()
}

func (b *statusBoard) setPhase(p connector.Phase) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p == connector.PhaseStandby || b.status.Phase == connector.PhaseStandby { // the lag belongs to the other instance
		b.metrics.lagBytes.Set(0)
		b.status.LagBytes, b.status.LagSeconds, b.sampledAt = 0, 0, time.Now()
	}
	if !starting(p) || p == connector.PhaseRetrying {
		b.resumeBy = time.Time{}
	}
	if starting(p) && !starting(b.status.Phase) {
		b.startingSince = time.Now()
	}
	b.status.Phase, b.status.Since = p, connector.PhaseSince(b.status.Phase, p, b.status.Since, time.Now())
	if p == connector.PhaseStandby {
		b.deadEvents.Set(nil) // the leader shows them
		b.undelivered = time.Time{}
	}
	if connector.IsOutage(p) && !b.undelivered.IsZero() { // the outage began before the session gave up
		b.status.Since = b.undelivered
	}
	b.metrics.state.Set(p)
	b.sampled = b.sampled && (p == connector.PhaseStreaming || p == connector.PhaseStopping)
}

// setProblem records a failure. The zero value clears it.
func (b *statusBoard) setProblem(failure problem.Problem) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failure = nil; failure.Text != "" {
		b.failure = []problem.Problem{failure}
	}
}

func (b *statusBoard) setMarkProblem(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.markProblem = text
}

func (b *statusBoard) setMarksBlocked(blocked bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.marksBlocked = blocked
}

// setReadWait shows why a read is retried. The readers log it.
func (b *statusBoard) setReadWait(cause error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.readWait = nil; cause != nil {
		b.readWait = problem.Warnings(problem.ReadWaits, "the snapshot waits: "+cause.Error())
	}
}

func (b *statusBoard) setWaiting(list []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.WaitingFor = list
}

// replace sets one of the board's lists, and logs the problems that are new in it.
func (b *statusBoard) replace(field *[]problem.Problem, list []problem.Problem) {
	b.mu.Lock()
	before := *field
	*field = list
	b.mu.Unlock()
	problem.LogNew(b.log, before, list)
}

func (b *statusBoard) setWarnings(list []problem.Problem) { b.replace(&b.warnings, list) }

func (b *statusBoard) setSlot(s replication.Slot) { b.replace(&b.slot, SlotProblems(s)) }

// SlotProblems reports a slot that the server is about to invalidate.
func SlotProblems(s replication.Slot) []problem.Problem {
	if s.WALStatus != "unreserved" {
		return nil
	}
	return []problem.Problem{{
		Code: problem.Slot,
		Text: fmt.Sprintf("slot %s has wal_status unreserved: the server's next checkpoint removes WAL that it needs",
			s.Name),
		Advice: problem.Advice{Remedy: "raise max_slot_wal_keep_size now, and reload the server's configuration"},
	}}
}

func (b *statusBoard) setBuffered(bytes int64) {
	b.metrics.buffer.Set(float64(bytes))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.BufferBytes = bytes
}

func (b *statusBoard) setDelivering(since time.Time) {
	b.stall.Delivering(since)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.undelivered.IsZero() {
		b.undelivered = since
	}
}

func (b *statusBoard) addDelivered(batch *router.Batch) {
	b.setPosition(batch.Position())
	b.mu.Lock()
	defer b.mu.Unlock()
	b.deliveries++
	b.undelivered = time.Time{}
	b.status.Transactions += uint64(batch.Transactions())
	b.status.Records += uint64(batch.Records())
}

func (b *statusBoard) setPosition(p checkpoint.Position) {
	b.metrics.position.Set(float64(p.LSN))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.committed = p
	b.status.Position = p.String()
}

func (b *statusBoard) committedLSN() checkpoint.LSN {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.committed.LSN
}

func (b *statusBoard) setConfirmed(lsn checkpoint.LSN) {
	b.metrics.confirmed.Set(float64(lsn))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.Confirmed = lsn.String()
}

// measureLag compares the committed position with the server's end of WAL and clock.
func (b *statusBoard) measureLag(walEnd checkpoint.LSN, serverTime time.Time) Lag {
	b.mu.Lock()
	p, records := b.committed, b.status.Records
	b.mu.Unlock()
	var age time.Duration
	if !p.CommitTime.IsZero() {
		age = serverTime.Sub(p.CommitTime)
	}
	now := lagSample{at: time.Now(), end: walEnd, delivered: p.LSN, cutAt: p.CutAt.LSN, records: records}
	return b.lag.sample(now, age)
}

func (b *statusBoard) setLag(lag Lag, isrShort int64) {
	b.metrics.lagBytes.Set(float64(lag.Bytes))
	b.metrics.isrShort.Set(float64(isrShort))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sampled, b.sampledAt = true, time.Now()
	b.status.LagBytes, b.status.LagSeconds, b.status.CatchUp = lag.Bytes, lag.Seconds, lag.CatchUp
	b.status.Consumed, b.status.Produced, b.status.RecordRate = lag.Consumed, lag.Produced, lag.Records
}

func (b *statusBoard) setRetained(wal replication.WAL) {
	limit := float64(wal.Limit)
	if limit < 0 {
		limit = math.Inf(1)
	}
	b.metrics.walLimit.Set(limit)
	b.metrics.retainedWAL.Set(float64(wal.Retained))
	b.mu.Lock()
	defer b.mu.Unlock()
	added := wal.Spilled - b.status.Spilled
	if added < 0 { // the server has reset its statistics
		added = wal.Spilled
	}
	if b.sampled { // the first sample has what earlier processes have caused
		b.metrics.spilled.Add(float64(added))
	}
	b.status.RetainedWAL, b.status.Spilled = wal.Retained, wal.Spilled
}

// delivering reports whether Kafka takes deliveries. An idle stream has none, so Kafka must answer other requests too.
func (b *statusBoard) delivering() bool {
	return b.stall.Took() == 0 && time.Since(time.Unix(0, b.kafkaAnswered.Load())) < connector.StallAfter
}
