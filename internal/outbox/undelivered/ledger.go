package undelivered

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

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
