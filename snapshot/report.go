package snapshot

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// Status is the snapshot progress of all tables.
type Status struct {
	Tables map[string]TableStatus `json:"tables"` // by schema.table
	Done   int                    `json:"done"`   // tables
	Paused int                    `json:"paused,omitempty"`
	Total  int                    `json:"total"`
	Rows   int64                  `json:"rows"` // delivered so far
	// Estimate is the query planner's row count, summed over the tables that have been analyzed.
	Estimate int64   `json:"estimate"`
	Rate     float64 `json:"rows_per_second"`
	// Part is how much of the current snapshot is done, from 0 to 1. It leaves out the tables that were done before.
	Part float64 `json:"part_done"`
	// Left is the estimated remaining time in seconds, or nil if unknown.
	Left *float64 `json:"seconds_left,omitempty"`
	// WaitingFor is what took most of the last second: database, Kafka, stream or max-rate. It is empty if that was
	// the connector's own work.
	WaitingFor string `json:"waiting_for,omitempty"`
}

// TableStatus is the snapshot progress of one table.
type TableStatus struct {
	State    string   `json:"state"` // waiting, pending, reading, paused, done, cancelled
	Rows     int64    `json:"rows"`
	Estimate int64    `json:"estimate"` // -1 if unknown
	Again    int      `json:"keys_to_read_again,omitempty"`
	Request  string   `json:"request,omitempty"`
	Rate     float64  `json:"rows_per_second,omitempty"`
	Left     *float64 `json:"seconds_left,omitempty"`
	// Scanned counts the rows and records that a comparison or a sweep has read, of about ToScan.
	Scanned int64 `json:"scanned,omitempty"`
	ToScan  int64 `json:"to_scan,omitempty"`
	// Stall is not empty if the read makes no progress. It has the cause, and what to change.
	Stall string `json:"stall,omitempty"`
}

const (
	publishInterval = time.Second
	logInterval     = 10 * time.Second
)

// Reporter publishes a Merger's progress every second. It logs the progress every ten seconds and when a table is done.
type Reporter struct {
	merger  *Merger
	tables  *prometheus.GaugeVec
	publish func(*Status)
	log     zerolog.Logger

	began       time.Time // of the current snapshot; zero while nothing is read
	rows        int64     // delivered since then
	remaining   int64     // rows, as of the last report
	publishedAt time.Time
	loggedAt    time.Time
	last        map[uint32]reported
	finished    bool
	current     map[uint32]bool // the tables of the current snapshot, also those that it has finished
}

// reported is a table's progress at the previous report.
type reported struct {
	state checkpoint.TableState
	rows  int64
	began time.Time
	stall string
}

// States that are only displayed. The checkpoint stores them as flags.
const (
	statePaused    checkpoint.TableState = "paused"
	stateCancelled checkpoint.TableState = "cancelled"
)

func displayState(p checkpoint.TableProgress) checkpoint.TableState {
	switch {
	case p.Paused:
		return statePaused
	case p.Cancelled:
		return stateCancelled
	}
	return p.State
}

// NewReporter returns a Reporter that counts tables by state in tables, and passes each new Status to publish.
func NewReporter(m *Merger, tables *prometheus.GaugeVec, publish func(*Status), log zerolog.Logger) *Reporter {
	return &Reporter{
		merger: m, tables: tables, publish: publish, log: log, last: map[uint32]reported{}, current: map[uint32]bool{},
	}
}

// Changed makes the next call of Reading or Idle report.
func (r *Reporter) Changed() { r.finished, r.publishedAt = false, time.Time{} }

// Reading reports progress if it is time to. Call it while the Merger is active.
func (r *Reporter) Reading(now time.Time) {
	// Report a new read at once. Otherwise its table would still show as done, and a short read would not be logged.
	if r.finished || now.Sub(r.publishedAt) >= publishInterval {
		r.finished = false
		r.report(now, now.Sub(r.loggedAt) >= logInterval)
	}
}

// Idle makes the final report, once. Call it while the Merger is not active.
func (r *Reporter) Idle(now time.Time) {
	if r.finished {
		return
	}
	r.finished = true
	if s := r.report(now, false); !r.began.IsZero() {
		r.log.Info().Int("tables", s.Done).Int64("rows", s.Rows).Dur("took_seconds", now.Sub(r.began)).
			Msg("snapshot done")
	}
	r.began = time.Time{}
}

func (r *Reporter) report(now time.Time, verbose bool) *Status {
	r.publishedAt = now
	s, sizesKnown := r.collect(now, verbose)
	running := s.Total - s.Done - s.Paused
	if running == 0 && s.Paused > 0 {
		r.began = time.Time{} // a pause must not lower the rate
	}
	if running > 0 && r.began.IsZero() {
		r.began, r.loggedAt, r.rows = now, now, 0
		r.log.Info().Int("tables", running).Int64("estimated_rows", s.Estimate).Msg("snapshot started")
	}
	if took := now.Sub(r.began).Seconds(); took > 0 && !r.began.IsZero() {
		s.Rate = float64(r.rows) / took
		if sizesKnown {
			s.Left = secondsLeft(r.remaining, s.Rate)
		}
	}
	if verbose && running > 0 {
		r.loggedAt = now
		e := r.log.Info().Int("tables_done", s.Done).Int("tables", s.Total)
		withProgress(e, s.Rows, s.Estimate, s.Rate, s.Left).Msg("snapshot")
	}
	if s.Total > 0 {
		r.publish(s)
	}
	return s
}

// collect sums up all tables and updates the gauge.
func (r *Reporter) collect(now time.Time, verbose bool) (s *Status, sizesKnown bool) {
	s, sizesKnown = &Status{Tables: map[string]TableStatus{}}, true
	counts := map[checkpoint.TableState]int{}
	var earlier Status // the tables that were done before the current snapshot
	r.remaining = 0
	r.merger.Each(func(t Table, p checkpoint.TableProgress) {
		counts[displayState(p)]++
		s.Total++
		s.Rows += p.Rows
		if p.State == checkpoint.TableDone {
			s.Done++
			s.Estimate += p.Rows
			if !r.current[t.OID] {
				earlier.Done, earlier.Rows = earlier.Done+1, earlier.Rows+p.Rows
			}
		} else {
			r.current[t.OID] = true
			s.Estimate += max(t.Estimate, p.Rows, 0)
			sizesKnown = sizesKnown && t.Estimate >= 0
		}
		s.Tables[t.String()] = r.table(now, t, p, verbose)
	})
	for _, state := range []checkpoint.TableState{
		checkpoint.TableWaiting, checkpoint.TablePending, checkpoint.TableReading, checkpoint.TableDone,
		statePaused, stateCancelled,
	} {
		r.tables.WithLabelValues(string(state)).Set(float64(counts[state]))
	}
	s.Paused = counts[statePaused]
	switch {
	case s.Done == s.Total:
		s.Part = 1
		clear(r.current)
	case sizesKnown && r.remaining > 0:
		s.Part = float64(s.Rows-earlier.Rows) / float64(s.Rows+r.remaining-earlier.Rows)
	default:
		s.Part = float64(s.Done-earlier.Done) / float64(s.Total-earlier.Done)
	}
	return s, sizesKnown
}

func (r *Reporter) table(now time.Time, t Table, p checkpoint.TableProgress, verbose bool) TableStatus {
	p.State = displayState(p)
	s := TableStatus{State: string(p.State), Rows: p.Rows, Estimate: t.Estimate, Again: len(p.Again)}
	if p.Request != nil {
		s.Request = p.Request.ID
	}
	before, seen := r.last[t.OID]
	remaining, stall := r.merger.Outlook(t.OID, now)
	r.remaining, s.Stall = r.remaining+remaining, stall
	r.last[t.OID] = reported{p.State, p.Rows, p.Began, stall}
	if stall != "" && before.stall == "" {
		problem.Line(r.log, problem.ReadWaits, nil).Str("table", t.String()).Msg(stall)
	}
	if !before.began.Equal(p.Began) || p.Rows < before.rows { // a re-read counts from 0
		before.rows = 0
	}
	r.rows += p.Rows - before.rows
	if p.State == stateCancelled && before.state != p.State {
		r.began = time.Time{} // the rest, if any, is another snapshot
	}
	if p.State == statePaused && before.state != p.State {
		r.log.Warn().Str("table", t.String()).Int64("rows", p.Rows).Msg(logmsg.SnapshotPaused)
	}
	wasRead := p.State == checkpoint.TableDone && !p.Began.IsZero() // a refused read ends without having begun
	if wasRead && seen && before.state != p.State {
		r.log.Info().Str("table", t.String()).Int64("rows", p.Rows).Dur("took_seconds", now.Sub(p.Began)).
			Msg(logmsg.TableRead)
	}
	if p.State != checkpoint.TableReading {
		return s
	}
	if took := now.Sub(p.Began).Seconds(); took > 0 {
		s.Rate = float64(p.Rows) / took
		if t.Estimate >= 0 { // unknown before the first ANALYZE
			s.Left = secondsLeft(remaining, s.Rate)
		}
	}
	if verbose {
		withProgress(r.log.Info().Str("table", t.String()), p.Rows, t.Estimate, s.Rate, s.Left).Msg("reading table")
	}
	return s
}

func withProgress(e *zerolog.Event, rows, estimate int64, rate float64, left *float64) *zerolog.Event {
	e = e.Int64("rows", rows).Int64("estimated_rows", estimate).Int64("rows_per_second", int64(rate))
	if left != nil {
		e = e.Dur("left_seconds", time.Duration(*left*float64(time.Second)))
	}
	return e
}

// secondsLeft estimates the time to read rows. It returns nil if the rate is unknown.
func secondsLeft(rows int64, rate float64) *float64 {
	if rate <= 0 {
		return nil
	}
	return new(float64(max(rows, 0)) / rate)
}
