package undelivered

import (
	"maps"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// LedgerBoard shows a Ledger in the status and the metrics. It outlives sessions, and is safe for concurrent use.
type LedgerBoard struct {
	events *prometheus.Desc

	mu      sync.Mutex
	ledger  Ledger
	unknown string // why the events cannot be counted
}

// NewLedgerBoard returns an empty Board. reg may be nil.
func NewLedgerBoard(reg prometheus.Registerer) *LedgerBoard {
	b := &LedgerBoard{events: prometheus.NewDesc("walrelay_undelivered_events",
		"Events that became dead letters, and are neither sent nor dismissed.", []string{"outbox"}, nil)}
	if reg != nil {
		reg.MustRegister(b)
	}
	return b
}

// Set shows a copy of l.
func (b *LedgerBoard) Set(l Ledger) { b.set(l, "") }

func (b *LedgerBoard) set(l Ledger, unknown string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ledger, b.unknown = maps.Clone(l), unknown
}

// Problems returns the warnings for the status.
func (b *LedgerBoard) Problems() []problem.Problem {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append(b.ledger.Problems(), problem.Warnings(problem.Undelivered, b.unknown)...)
}

// Describe implements prometheus.Collector.
func (b *LedgerBoard) Describe(to chan<- *prometheus.Desc) { to <- b.events }

// Collect implements prometheus.Collector.
func (b *LedgerBoard) Collect(to chan<- prometheus.Metric) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, e := range b.ledger {
		to <- prometheus.MustNewConstMetric(b.events, prometheus.GaugeValue, float64(e.Count),
			strings.ToValidUTF8(name, "_"))
	}
}
