package undelivered

import (
	"encoding/json"
	"fmt"

	"github.com/walrelay/walrelay/internal/base/sealed"
	"github.com/walrelay/walrelay/router"
)

// headerReceipt has the outcome, and tells a receipt from a dead letter.
const headerReceipt = "receipt"

// The outcomes.
const (
	outcomeSent      = "sent"
	outcomeFound     = "found" // its topic had the event already
	outcomeDismissed = "dismissed"
)

// receipt is the value of the record that ends the letter at Offset of the same partition.
type receipt struct {
	Outcome string `json:"receipt"`
	Outbox  string `json:"outbox"`
	Offset  int64  `json:"offset"`
}

// AppendReceipt adds the receipt for the event's letter to b.
func (e *Event) AppendReceipt(r *router.Router, b *router.Batch) error {
	value, err := json.Marshal(receipt{Outcome: e.outcome, Outbox: e.outbox, Offset: e.letter.offset})
	if err != nil {
		return fmt.Errorf("encode a receipt: %w", err)
	}
	key := fmt.Appendf(nil, "receipt/%d", e.letter.offset) // compaction must not remove it
	return sealed.Open(r).AppendReceipt(b, e.letter.partition, key, value, headerReceipt, e.outcome)
}
