package capture

import (
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// State is what the process keeps about tables across sessions. Its exported members are safe for concurrent use.
type State struct {
	SetAside  *survey.SetAsideList
	Warnings  *tablestate.Warnings
	Audit     *audit.Board
	Incidents gapstate.Inbox

	snapshot       atomic.Pointer[snapshot.Status]
	captured       atomic.Pointer[[]snapshot.Table]
	gaps           atomic.Pointer[gapstate.State]
	snapshotRows   *prometheus.CounterVec
	snapshotTables *prometheus.GaugeVec
	tables         *prometheus.GaugeVec
	rereads        *prometheus.CounterVec
	rereadsWaiting prometheus.Gauge
	signals        *prometheus.CounterVec

	unpublished sync.Map // see Published
	blocker     blocker
	renewed     renewedTables
	unfilled    map[uint32]checkpoint.StaleMark // from RefillTopics, until a Coordinator stores them
	copied      map[uint32]bool                 // likewise, the tables that doubtCopies has found
	topics      map[string]string               // by table, as RefillTopics or recordTopics has last seen them
	orderLogged map[uint32]bool                 // outbox tables that warnUnordered has reported
	rowsFirst   map[uint32]bool                 // tables whose held changes have overflowed; the stream waits for their next read

	backlogFirst map[uint32]bool // outbox tables for which the next session pauses the stream; see ErrBacklogFirst
}

// NewState returns an empty State. It registers its metrics with reg, if not nil.
func NewState(reg prometheus.Registerer, log zerolog.Logger) *State {
	s := &State{
		Warnings:    &tablestate.Warnings{},
		Audit:       audit.NewBoard(reg),
		rowsFirst:   map[uint32]bool{},
		orderLogged: map[uint32]bool{},
		unfilled:    map[uint32]checkpoint.StaleMark{},
		copied:      map[uint32]bool{},
		topics:      map[string]string{},
		snapshotRows: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_snapshot_rows_total", Help: "Rows read and sent by snapshots, by table.",
		}, []string{"table"}),
		snapshotTables: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_snapshot_tables", Help: "Tables by the state of their snapshot.",
		}, []string{"state"}),
		tables: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_tables", Help: "Tables that the configuration selects, by state.",
		}, []string{"state"}),
		rereads: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_rereads_total", Help: "Automatic re-reads of tables, by reason.",
		}, []string{"reason"}),
		rereadsWaiting: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "walrelay_rereads_waiting", Help: "Tables whose automatic re-read or deletes wait for approval.",
		}),
		signals: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_signals_total", Help: "Rows of source.signal-table, by outcome.",
		}, []string{"outcome"}),
	}
	s.backlogFirst = map[uint32]bool{}
	s.signals.WithLabelValues(signalAccepted)
	s.signals.WithLabelValues(signalRejected)
	for _, reason := range tablestate.Causes() {
		s.rereads.WithLabelValues(reason)
	}
	s.SetAside = survey.NewSetAsideList(func(n int) { s.setTableCount("set_aside", n) }, log)
	if reg != nil {
		reg.MustRegister(s.snapshotRows, s.snapshotTables, s.tables, s.rereads, s.rereadsWaiting, s.signals)
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "walrelay_stale_tables", Help: "Tables whose topic may be stale or incomplete until it is repaired.",
		}, func() float64 { return float64(s.Warnings.Tables()) }))
		reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "walrelay_snapshot_stalls", Help: "Reads of tables that make no progress.",
		}, func() float64 { return float64(len(s.Stalls())) }))
	}
	return s
}

// Published records that this process has published a table, which was not published at the LSN before.
func (s *State) Published(oid uint32, before checkpoint.LSN) { s.unpublished.Store(oid, before) }

// unpublishedAt returns the LSN that Published was given, or 0.
func (s *State) unpublishedAt(oid uint32) checkpoint.LSN {
	stored, _ := s.unpublished.Load(oid)
	lsn, _ := stored.(checkpoint.LSN)
	return lsn
}

// Snapshot returns the latest snapshot progress, or nil if there is none.
func (s *State) Snapshot() *snapshot.Status { return s.snapshot.Load() }

// Captured returns the estimated rows of each table that the last catalog poll found, by name.
func (s *State) Captured() map[string]int64 {
	rows := map[string]int64{}
	if tables := s.captured.Load(); tables != nil {
		for _, t := range *tables {
			rows[t.String()] = t.Estimate
		}
	}
	return rows
}

// Stale returns a warning for each reason why a topic may not match its table.
func (s *State) Stale() []problem.Problem { return s.Warnings.Problems() }

func (s *State) setTableCount(state string, n int) { s.tables.WithLabelValues(state).Set(float64(n)) }
