package relay

import (
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/snapshot"
)

// Status is a copy of the connector's state, for /status.
type Status struct {
	Name         string          `json:"name"`
	Phase        connector.Phase `json:"phase"`
	Since        time.Time       `json:"since,omitzero"`
	Slot         string          `json:"slot"`
	Position     string          `json:"position"`  // committed to Kafka
	Confirmed    string          `json:"confirmed"` // confirmed to PostgreSQL
	LagBytes     int64           `json:"lag_bytes"`
	LagSeconds   float64         `json:"lag_seconds"`
	CatchUp      Seconds         `json:"catch_up_seconds"` // at the current rates, or "never"
	Consumed     float64         `json:"delivered_bytes_per_second"`
	Produced     float64         `json:"written_bytes_per_second"`
	RetainedWAL  int64           `json:"slot_retained_wal_bytes"`
	Spilled      int64           `json:"slot_spill_bytes"` // on the server, since its statistics were reset
	BufferBytes  int64           `json:"buffer_bytes"`
	RecordRate   float64         `json:"records_per_second"`
	Transactions uint64          `json:"transactions"`
	Records      uint64          `json:"records"`
	DeadLetters  uint64          `json:"dead_letters,omitempty"`
	// Snapshot is the snapshot progress, or nil if there is none.
	Snapshot *snapshot.Status `json:"snapshot,omitempty"`
	// Audit has an entry for each table if the audit is on.
	Audit []audit.TableStatus `json:"audit,omitempty"`
	// AuditProgress sums up Audit in one line.
	AuditProgress string `json:"audit_progress,omitempty"`
	// Captured has the tables that are being captured, with the planner's estimate of their rows, or -1.
	Captured map[string]int64 `json:"captured,omitempty"`
	// NothingCaptured means that all that the file selects is set aside.
	NothingCaptured bool `json:"nothing_captured,omitempty"`
	// Replay is how far back a replay can start, or nil without an anchor slot.
	Replay *anchor.Status `json:"replay,omitempty"`
	// Recoveries are the last recoveries from a lost slot, oldest first.
	Recoveries []gapstate.Recovery `json:"recoveries,omitempty"`
	// Pending has the outbox tables whose rows are marked or deleted, under the same name as with polling.
	Pending []outbox.Count `json:"tables,omitempty"`
	// WaitingEvent is the event that cannot be delivered, or nil.
	WaitingEvent *undelivered.WaitingEvent `json:"waiting_event,omitempty"`
	// WaitingFor lists the transactions that slot creation, a horizon or a snapshot waits for, and other long steps.
	WaitingFor []string `json:"waiting_for,omitempty"`
	// SetAside lists the selected tables that are not captured for now. They make the connector unready only if
	// they were captured before, or with NothingCaptured.
	SetAside []survey.SetAside `json:"set_aside,omitempty"`
	problem.Report
}

// Status returns a copy of the state, with the caller's own problems. It is safe for concurrent use.
func (r *Relay) Status(own ...problem.Problem) Status {
	s, now := r.status.current(), time.Now()
	s.Name, s.Slot = r.o.Router.Name, r.o.Slot
	s.DeadLetters = r.kafkaMetrics.DeadLetters()
	s.Snapshot, s.Replay = r.tables.Snapshot(), r.anchor.Status()
	s.Captured, s.SetAside, s.Audit = r.tables.Captured(), r.tables.SetAside.List(), r.tables.Audit.Status(now)
	ended := problem.Warnings(problem.OpenTransaction, r.kafkaMetrics.Warnings(now)...)
	s.Pending = r.pending.Counts()
	gaps := r.tables.Gaps()
	s.Recoveries, own = gaps.Recoveries, slices.Concat(own, gaps.Problems())
	own = slices.Concat(s.WaitingEvent.Problems(), own, r.pending.Warnings(r.status.committedLSN()), s.Replay.Problems())
	list := slices.Concat(own, ended, r.status.problems(), r.tables.Stalls(), r.tables.Stale())
	if r.o.HideValues {
		s.hideValues(now)
	}
	s.Describe(r.o.WithRisks(list), now)
	if refusal := r.refuseNothingCaptured(); refusal != nil && s.Phase == connector.PhaseStreaming {
		p := problem.Problem{Code: problem.Refused, Text: refusal.What, Advice: problem.Advice{Remedy: refusal.Remedy}}
		p.Message = advise.Message(refusal)
		p.Message.Runbook = "walrelaytablessetaside"
		s.NothingCaptured, s.Problems, s.Details = true, append(s.Problems, p.Text), append(s.Details, p)
	}
	return s
}

// hideValues removes the values of rows from the fields other than the Report.
func (s *Status) hideValues(now time.Time) {
	s.WaitingEvent.HideValues()
	for i := range s.Audit {
		s.Audit[i].HideValues(now)
	}
	for i := range s.SetAside {
		s.SetAside[i].Reason = problem.HideKnownValues(s.SetAside[i].Reason)
	}
	if s.Snapshot != nil {
		s.Snapshot = new(*s.Snapshot) // it is shared
		s.Snapshot.Tables = maps.Clone(s.Snapshot.Tables)
		for name, t := range s.Snapshot.Tables {
			t.Stall = problem.HideKnownValues(t.Stall)
			s.Snapshot.Tables[name] = t
		}
	}
}

// Describe sets the fields that follow from list, s.SetAside and s.Audit.
func (s *Status) Describe(list []problem.Problem, now time.Time) {
	var aside []problem.Problem
	var dropping []string
	for _, a := range s.SetAside {
		aside = append(aside, a.Problem())
		if a.Captured {
			dropping = append(dropping, a.String())
		}
	}
	s.Report = problem.NewReport(list, append(aside, audit.Problems(s.Audit)...)...)
	s.Problems = append(s.Problems, dropping...)
	s.AuditProgress = audit.Progress(s.Audit, now)
}

// Ready returns the instance's role, and an error if it is not fulfilling that role.
func (r *Relay) Ready() (role string, err error) {
	p := r.status.readinessPhase(time.Now())
	return connector.RoleOf(p), connector.Ready(p, r.Status().Unready())
}

// Healthy returns an error if the process cannot recover without a restart.
func (r *Relay) Healthy() error { return r.status.supervisor.Healthy() }

// metrics are the relay's own. Packages kafka and capture have those of records and tables.
type metrics struct {
	state       *connector.PhaseGauge
	position    prometheus.Gauge
	confirmed   prometheus.Gauge
	buffer      prometheus.Gauge
	lagBytes    prometheus.Gauge
	retainedWAL prometheus.Gauge
	walLimit    prometheus.Gauge
	isrShort    prometheus.Gauge
	spilled     prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, lag func() (seconds, catchUp float64)) *metrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	m := &metrics{
		state:       connector.NewPhaseGauge(reg, connector.WALPhases()),
		position:    gauge("walrelay_checkpoint_position", "LSN of the newest committed checkpoint, as a number."),
		confirmed:   gauge("walrelay_confirmed_position", "LSN confirmed to PostgreSQL, as a number."),
		buffer:      gauge("walrelay_buffer_bytes", "Bytes read from PostgreSQL and not yet committed in Kafka."),
		lagBytes:    gauge("walrelay_lag_bytes", "WAL written and not yet delivered."),
		retainedWAL: gauge("walrelay_slot_retained_wal_bytes", "WAL that the slot keeps from being removed."),
		walLimit:    gauge("walrelay_slot_wal_limit_bytes", "max_slot_wal_keep_size; +Inf without a limit."),
		isrShort: gauge("walrelay_isr_short_partitions",
			"Partitions in use that have fewer in-sync replicas than replicas."),
		spilled: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "walrelay_slot_spill_bytes_total", Help: "Bytes that decoding for the slot wrote to the server's disk.",
		}),
	}
	if reg != nil {
		reg.MustRegister(
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "walrelay_lag_seconds",
				Help: "Age of the oldest WAL that is not delivered; 0 when caught up, and on a standby.",
			}, func() float64 { seconds, _ := lag(); return seconds }),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "walrelay_catch_up_seconds",
				Help: "Estimated time until all WAL is delivered, at recent rates; +Inf for never.",
			}, func() float64 { _, catchUp := lag(); return catchUp }))
		reg.MustRegister(m.position, m.confirmed, m.buffer, m.lagBytes, m.retainedWAL, m.walLimit,
			m.isrShort, m.spilled)
	}
	return m
}
