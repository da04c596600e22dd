package tablestate

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// This file has what the audit stores about a table.

// AuditState is the content of checkpoint.Member.Audit. It holds no decision to send a record.
type AuditState struct {
	// Equal is the time up to which no difference was found; zero for never.
	Equal time.Time `json:"equal,omitzero"`
	// Differed is when the last differences were found. It is the same as Equal if that comparison was incomplete.
	Differed time.Time `json:"differed,omitzero"`
	// Tried is when the last comparison began. The table with the oldest is next.
	Tried time.Time `json:"tried,omitzero"`
	// Proved is Equal of the last comparison that was complete.
	Proved time.Time `json:"proved,omitzero"`
	// Ended is when audit.Options.Period began; zero if the table is due at once.
	Ended time.Time `json:"ended,omitzero"`
	// NotBefore puts off the next comparison of a long topic.
	NotBefore time.Time `json:"not_before,omitzero"`
	// TooLarge means that the last comparison has stopped at audit.Options.Limit.
	TooLarge bool `json:"too_large,omitempty"`
	// Differences counts those that are not repaired, by kind.
	Differences map[string]int64 `json:"differences,omitempty"`
	// Requested means that an operator has asked for a repair, which is not done.
	Requested bool `json:"requested,omitempty"`
	// Accepted is the time up to which an operator has accepted duplicates.
	Accepted time.Time `json:"accepted,omitzero"`
	// Kept is when an operator dismissed that the topic is stale. Extra keys from before are no differences, and no
	// key is deleted without a request. It is cleared once the topic has no extra key.
	Kept time.Time `json:"kept,omitzero"`
	// Reloaded means that the kept rows may be former rows of a partition that is still in the table.
	Reloaded bool `json:"reloaded,omitempty"`

	Round  AuditRound  `json:"round,omitzero"`
	Events AuditEvents `json:"events,omitzero"`
	Floor  AuditFloor  `json:"floor,omitzero"`
}

// LastProof is Proved, which formats before 1.11 lack.
func (s AuditState) LastProof() time.Time {
	if s.Equal.After(s.Differed) {
		return s.Equal
	}
	return s.Proved
}

// AuditFloor tells new rows from those whose records may have expired. A transaction with XID or a higher one has its
// records at Offsets or later.
type AuditFloor struct {
	XID     checkpoint.XID `json:"xid"`
	Offsets fold.Offsets   `json:"offsets"`
	// File and TopicID are those of the table's member at that time.
	File    string `json:"file"`
	TopicID string `json:"topic_id,omitempty"`
}

// Retained reports whether a topic that begins at start still has all records after the floor.
func (f AuditFloor) Retained(start fold.Offsets) bool {
	for partition, offset := range start {
		if offset > f.Offsets[partition] {
			return false
		}
	}
	return f.XID != 0
}

// AuditSlots is the number of parts into which the keys of a table can be divided.
const AuditSlots = 16

// AuditRound is a comparison that restarts have split. Keys belong to AuditSlots, by the low bits of their CRC-32C.
type AuditRound struct {
	Began time.Time `json:"began,omitzero"`
	Done  int       `json:"done,omitempty"`  // slots
	Width int       `json:"width,omitempty"` // slots that are compared at once; 0 for all
	// Differs means that the finished slots have differences.
	Differs bool `json:"differs,omitempty"`
}

// AuditEvents is how far the events of an outbox table are compared.
type AuditEvents struct {
	// Rows before Floor are compared. Next replaces it once the transactions that were running then have ended.
	Floor AuditMark `json:"floor,omitzero"`
	Next  AuditMark `json:"next,omitzero"`
	// All rows are compared again once Floor has passed Full.
	Full time.Time `json:"full,omitzero"`
}

// AuditMark is a moment in the life of an outbox table. Later rows have XID or a higher one.
type AuditMark struct {
	At  time.Time      `json:"at"`
	XID checkpoint.XID `json:"xid"`
	// Serial is the last key, if keys come from a sequence and are not hidden.
	Serial string `json:"serial,omitempty"`
}

// ParseAuditState reads checkpoint.Member.Audit.
func ParseAuditState(text string) (s AuditState, err error) {
	if text != "" {
		if err := json.Unmarshal([]byte(text), &s); err != nil {
			return AuditState{}, fmt.Errorf("read the audit's progress from the checkpoint: %w", err)
		}
	}
	return s, nil
}

// Encode returns the text for checkpoint.Member.Audit.
func (s AuditState) Encode() (string, error) {
	text, err := json.Marshal(s)
	return string(text), err
}

// AuditDecisions returns the part of checkpoint.Member.Audit that an operator has decided. It is about the topic, so it
// also holds for another table with the same name.
func AuditDecisions(text string) string {
	s, err := ParseAuditState(text)
	if err == nil && s.Kept.IsZero() && s.Accepted.IsZero() {
		return ""
	}
	decided, encodeErr := AuditState{Kept: s.Kept, Accepted: s.Accepted, Reloaded: s.Reloaded}.Encode()
	if err != nil || encodeErr != nil {
		return text // whoever reads it reports the error
	}
	return decided
}
