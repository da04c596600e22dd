package tablestate

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// Past is what a table was to the connector that wrote a checkpoint. It tells what became of the table's changes before
// the checkpoint's position, and which kind of read its progress belongs to.
type Past uint8

const (
	// PastOutbox means that its inserts were events, or may have been.
	PastOutbox Past = iota
	// PastNone means that it was not captured. An existing publication may have sent its changes all the same.
	PastNone
	// PastOrdinary means that its changes were rows.
	PastOrdinary
	// PastBoth means that it has sent events, and was not captured as an outbox under this name since.
	PastBoth
)

// IsOrdinary reports whether any progress of the table is that of an ordinary read.
func (p Past) IsOrdinary() bool { return p == PastOrdinary || p == PastBoth }

// PastOf returns the past of the table with an OID, under any name. table is its current name.
func PastOf(cp checkpoint.Checkpoint, table string, oid uint32) Past {
	if own := cp.Members[table]; own.OID == oid && own.Outbox {
		return PastOutbox
	}
	var captured, left, guest bool
	hasSentEvents := cp.Bindings != nil && slices.Contains(cp.Bindings.EventTables, oid)
	for _, m := range cp.Members {
		switch {
		case m.OID != oid:
			guest = guest || slices.Contains(m.Guests, oid)
			continue
		case m.Outbox && checkpoint.IsCaptured(m):
			return PastOutbox
		case checkpoint.IsCaptured(m): // with or without a proof, because the stream introduces only ordinary tables
			captured = true
		case WasStreamed(m):
			left = true
		}
		hasSentEvents = hasSentEvents || m.Outbox || m.WasOutbox
	}
	// A release without members has stored none, and checkpoint set --accept-source drops those of outboxes.
	mayLackMember := cp.LastPoll.LSN == 0
	switch {
	case !captured && mayLackMember:
		return PastOutbox
	case hasSentEvents:
		return PastBoth
	case captured, left, guest:
		return PastOrdinary
	case cp.Tables[oid].State != "":
		return PastOutbox
	}
	return PastNone
}
