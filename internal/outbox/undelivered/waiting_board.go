package undelivered

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
)

const (
	logMessage = "an event waits"
	// minMeasured is the shortest time from which the rate of WAL is extrapolated.
	minMeasured = 5 * time.Second
	// farOff is the longest time that is worth showing. An idle server would need centuries.
	farOff = 365 * 24 * time.Hour
)

// WaitingEvent describes the waiting event, for /status.
type WaitingEvent struct {
	Outbox   string    `json:"outbox"`
	ID       string    `json:"id,omitempty"`
	Position string    `json:"position,omitempty"`
	Topic    string    `json:"topic,omitempty"`
	Reason   string    `json:"reason"`
	Text     string    `json:"text"`
	Token    string    `json:"token"`
	Since    time.Time `json:"since"`
	// WALLimitSeconds is the estimated time until the slot exceeds max_slot_wal_keep_size, or nil.
	WALLimitSeconds *float64 `json:"wal_limit_seconds,omitempty"`

	outlook string // the same in words; empty for polling
	// brief and cure are the parts of Text: the cause, and the command that removes it. JSON has neither.
	brief, cure string
}

// Problems returns what the status shows of s, which may be nil.
func (s *WaitingEvent) Problems() []problem.Problem {
	if s == nil {
		return nil
	}
	command := "walrelay outbox skip -c FILE --event " + s.Token
	impact := "it waits, and so does what follows it" + s.outlook
	if IsCopy(s.Reason) {
		remedy := copyRemedy(s.Reason, command)
		return []problem.Problem{{
			Code: problem.EventWaits, Text: s.Text + "; " + impact, Remedy: problem.Sentence(remedy...),
			Message: problem.Message{Text: s.Text, Impact: impact, Steps: problem.Steps(remedy...)},
		}}
	}
	fix := "remove the cause, and walrelay continues by itself; a changed outbox entry needs a restart"
	skip := "or make the event a dead letter, which lets later events overtake it: " + problem.Run(command)
	if s.Position != "" && s.cure == "" {
		fix += "; the WAL keeps the row as inserted, so a corrected row needs the skip below, and then verify --repair"
	}
	remedy := problem.Sentence(fix, skip) // Text has the cure
	if s.cure != "" {
		fix = "run this command, and walrelay continues by itself:" + problem.Run(s.cure)
	}
	return []problem.Problem{{
		Code: problem.EventWaits, Text: s.Text + "; " + impact, Advice: problem.Advice{Command: command, Remedy: remedy},
		Message: problem.Message{Text: cmp.Or(s.brief, s.Text), Impact: impact, Steps: problem.Steps(fix, skip)},
	}}
}

// HideValues removes the event's id, and the values that its cause quotes. s may be nil.
func (s *WaitingEvent) HideValues() {
	if s != nil {
		s.ID, s.Text, s.brief = "", problem.HideValues(s.Text), problem.HideValues(s.brief)
	}
}

// Is reports whether s is about this event. The token tells that if the id is hidden.
func (s *WaitingEvent) Is(outbox, id string) bool {
	if s.ID != "" {
		return s.Outbox == outbox && s.ID == id
	}
	return strings.HasPrefix(s.Token, digestOf(outbox, s.Position+" "+id))
}

// Wait returns s for the repeated lines of the log.
func (s *WaitingEvent) Wait() connector.Wait {
	return connector.Wait{Code: problem.EventWaits, Message: logMessage, Since: s.Since, Cause: s.Problems()[0].String()}
}

// WaitBoard holds the waiting event of a connector, for the status and the metrics. It is safe for concurrent use.
type WaitBoard struct {
	log               zerolog.Logger
	seconds, walLimit *prometheus.Desc

	mu          sync.Mutex
	event       *WaitError // nil if none waits
	since       time.Time
	first, last replication.WAL // measured during this wait
}

// NewWaitBoard returns a WaitBoard without an event. reg may be nil.
func NewWaitBoard(reg prometheus.Registerer, log zerolog.Logger) *WaitBoard {
	b := &WaitBoard{
		log: log,
		seconds: prometheus.NewDesc("walrelay_event_waiting_seconds",
			"How long an event that cannot be delivered has waited; 0 if none waits.", nil, nil),
		walLimit: prometheus.NewDesc("walrelay_event_wal_limit_seconds",
			"Only while an event waits: time until the slot exceeds max_slot_wal_keep_size; +Inf without an estimate.",
			[]string{"outbox", "reason", "topic"}, nil),
	}
	if reg != nil {
		reg.MustRegister(b)
	}
	return b
}

// Set records that an attempt has failed at an event. wal is zero if it is unknown.
func (b *WaitBoard) Set(e *WaitError, wal replication.WAL, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	// The status may hide its id, and the warning is rate-limited. The copies of one transaction share a token.
	if b.event == nil || b.event.Token() != e.Token() || b.event.ID != e.ID {
		b.log.Info().Str("event", e.ID).Str("token", e.Token()).Str("cause", e.Error()).
			Msg("this instance stops at an event")
	}
	if b.event == nil {
		b.since, b.first, b.last = now, wal, wal
	}
	if b.first.Now.IsZero() {
		b.first = wal
	}
	if !wal.Now.IsZero() {
		b.last = wal
	}
	b.event = e
}

// Clear ends the wait, if there is one.
func (b *WaitBoard) Clear() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.event != nil {
		b.log.Info().Str("outbox", b.event.Outbox).Dur("took_seconds", time.Since(b.since)).
			Msg("this instance no longer waits for an event")
	}
	b.event = nil
}

// Event returns the waiting event, or nil.
func (b *WaitBoard) Event() *WaitError {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.event
}

// Status returns nil if no event waits.
func (b *WaitBoard) Status() *WaitingEvent {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.event
	if e == nil {
		return nil
	}
	s := &WaitingEvent{
		Outbox: e.Outbox, ID: e.ID, Position: e.Position, Topic: e.Topic, Reason: e.Reason,
		Text: e.Error(), Token: e.Token(), Since: b.since,
		brief: e.Brief(), cure: e.Command,
	}
	s.WALLimitSeconds, s.outlook = outlook(b.first, b.last)
	return s
}

// outlook estimates the time until the slot is lost.
func outlook(first, last replication.WAL) (seconds *float64, text string) {
	if last.Now.IsZero() {
		return nil, ""
	}
	text = "; the slot retains " + wording.Bytes(last.Retained) + " of WAL"
	if last.Limit < 0 {
		return nil, text + ", which only the disk limits (max_slot_wal_keep_size is not set)"
	}
	limit := fmt.Sprintf("the limit of %s (max_slot_wal_keep_size)", wording.Bytes(last.Limit))
	if last.Retained >= last.Limit {
		return new(0.0), text + ", exceeds " + limit + " and is about to be lost: raise that limit now"
	}
	took := last.Now.Sub(first.Now)
	if took < minMeasured {
		return nil, text + ", and the time until " + limit + " is not measured yet"
	}
	left := float64(last.Limit-last.Retained) / float64(last.End-first.End) * took.Seconds()
	if last.End <= first.End || left > farOff.Seconds() {
		return nil, text + ", and at this rate stays below " + limit + " for over a year"
	}
	return &left, text + ", and reaches " + limit + " in about " + wording.Duration(time.Duration(left)*time.Second)
}

// Describe implements prometheus.Collector.
func (b *WaitBoard) Describe(to chan<- *prometheus.Desc) {
	to <- b.seconds
	to <- b.walLimit
}

// Collect implements prometheus.Collector.
func (b *WaitBoard) Collect(to chan<- prometheus.Metric) {
	s := b.Status()
	if s == nil {
		to <- prometheus.MustNewConstMetric(b.seconds, prometheus.GaugeValue, 0)
		return
	}
	left := math.Inf(1)
	if s.WALLimitSeconds != nil {
		left = *s.WALLimitSeconds
	}
	to <- prometheus.MustNewConstMetric(b.seconds, prometheus.GaugeValue, time.Since(s.Since).Seconds())
	to <- prometheus.MustNewConstMetric(b.walLimit, prometheus.GaugeValue, left, s.Outbox, s.Reason, s.Topic)
}
