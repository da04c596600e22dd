package undelivered

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// The actions of control requests. Their tables are the names of outboxes, as in a Ledger.
const (
	Send checkpoint.Action = "send-events"
	// Dismiss covers the letters that were written up to the request's time, and those that have expired.
	Dismiss checkpoint.Action = "dismiss-events"
)

// Ledger is the content of checkpoint.Checkpoint.Undelivered. Its keys are schema.table, or message "prefix".
type Ledger map[string]Entry

// Entry describes the undelivered events of one outbox.
type Entry struct {
	Count int64 `json:"count"`
	// Why is the reason for the first event that the last request could not send.
	Why string `json:"why,omitempty"`
	Order
}

// Order is an operator's request that is not finished.
type Order struct {
	Action   checkpoint.Action `json:"action,omitempty"`
	Until    time.Time         `json:"until,omitzero"`
	Attempts int               `json:"attempts,omitempty"` // sessions that have begun it
}

// LedgerOf returns the Ledger of a checkpoint.
func LedgerOf(cp checkpoint.Checkpoint) (Ledger, error) {
	l := Ledger{}
	if cp.Undelivered == "" || cp.Undelivered == "null" {
		return l, nil
	}
	if err := json.Unmarshal([]byte(cp.Undelivered), &l); err != nil {
		return nil, fmt.Errorf("read the undelivered events from the checkpoint: %w", err)
	}
	return l, nil
}

// Problems returns a warning for each outbox with undelivered events.
func (l Ledger) Problems() (list []problem.Problem) {
	for _, name := range slices.Sorted(maps.Keys(l)) {
		e := l[name]
		if e.Count == 0 {
			continue
		}
		text := fmt.Sprintf("outbox %s has undelivered events, which became dead letters: %d", name, e.Count)
		if e.Why != "" {
			text += "; at the last attempt: " + e.Why
		}
		list = append(list, problem.Problem{
			Code: problem.Undelivered, ID: ID, Warning: true, Text: text,
			Advice:  problem.Advice{Command: advise.Repair, Remedy: Remedy(name)},
			Message: problem.Message{Steps: problem.Steps(markedRemedy(name))},
		})
	}
	return list
}

// ID is the name under which walrelay dismiss knows undelivered events.
const ID problem.ID = "events-undelivered"

// Remedy says how the undelivered events of an outbox end.
func Remedy(outbox string) string { return problem.Sentence(markedRemedy(outbox)) }

func markedRemedy(outbox string) string {
	return "remove the cause, and send them with: " + problem.Run(advise.Repair) +
		"; or give them up with: " + problem.Run(advise.Dismiss(ID, outbox))
}

// Late describes events that a request has sent, or found in their topics.
func Late(n int64) string {
	return fmt.Sprintf("%d undelivered events are in their topics now; they come late, after newer events of their "+
		"aggregates", n)
}

// LedgerBoard shows a Ledger in the status and the metrics. It outlives sessions, and is safe for concurrent use.
type LedgerBoard struct {
	events *prometheus.Desc

	mu      sync.Mutex
	ledger  Ledger
	unknown string // why the events cannot be counted
}

// NewLedgerBoard returns an empty LedgerBoard. reg may be nil.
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
