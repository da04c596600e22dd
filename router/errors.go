package router

import (
	"fmt"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/router/outbox"
)

// The reasons for a RouteError, as written in a dead letter's header "reason".
const (
	ReasonRoute     = outbox.ReasonRoute     // the row has no valid topic or partition
	ReasonMalformed = outbox.ReasonMalformed // the row is incomplete or not a valid event
	ReasonEncode    = outbox.ReasonEncode    // a value cannot be encoded
	ReasonOversize  = "oversize"             // the record exceeds the topic's size limit

	ReasonIncompatible = "incompatible" // the schema registry rejects the record's schema
)

// RouteError reports why one change cannot become a record. Other changes are not affected. dead-letter.on-error
// determines whether the change becomes a dead letter or stops the connector.
type RouteError struct {
	Reason string // one of the Reason constants
	Detail string // what is wrong with the row, and what to do

	topic string // topic of an oversize record
	size  int    // size of an oversize record, otherwise 0

	rejected *rejection // of the event's topic, if that is the fault
}

// Error returns the reason and the detail.
func (e *RouteError) Error() string { return e.Reason + ": " + e.Detail }

// MissingTopicError means that a topic must be looked up or created first. Nothing was added to the batch; route
// the change again afterwards.
type MissingTopicError struct{ Topic string }

// Error names the topic.
func (e *MissingTopicError) Error() string { return "topic " + e.Topic + " is not known yet" }

// StopError means that a change cannot be delivered, and the configuration does not allow a dead letter for it.
type StopError struct {
	Reason   string // as in dead-letter.on
	Table    string
	Key      string
	Position string
	Err      error
}

// Error describes the change, the cause and the next step.
func (e *StopError) Error() string {
	fix := "correct the row"
	if e.Reason == ReasonOversize {
		fix = "raise the topic's max.message.bytes"
	}
	at := ", position " + e.Position
	if e.Position == "" {
		at = ""
	}
	if e.Reason == ReasonIncompatible {
		return fmt.Sprintf("deliver a change of %s%s: %v; %s; or set format.schema-registry.on-incompatible to "+
			"dead-letter", e.Table, at, e.Err, advise.IncompatibleSchema)
	}
	return fmt.Sprintf("deliver a change of %s, key %s%s: %v; "+
		"%s, or set dead-letter.on-error to dead-letter with %s in dead-letter.on to send such changes to the "+
		"dead-letter topic",
		e.Table, e.Key, at, e.Err, fix, e.Reason)
}

func (e *StopError) Unwrap() error { return e.Err }

// cutText truncates s to 400 bytes for use in a message.
func cutText(s string) string {
	const maxLen = 400
	if len(s) <= maxLen {
		return s
	}
	return strings.ToValidUTF8(s[:maxLen], "") + " …"
}
