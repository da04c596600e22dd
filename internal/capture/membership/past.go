package membership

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
	// PastBoth is PastOrdinary for a table that was an outbox before that.
	PastBoth
)

// IsOrdinary reports whether the table was last captured as an ordinary table.
func (p Past) IsOrdinary() bool { return p == PastOrdinary || p == PastBoth }

// PastOf returns the past of the table with an OID, under any name. table is its current name.
func PastOf(cp checkpoint.Checkpoint, table string, oid uint32) Past {
	if own := cp.Members[table]; own.OID == oid && own.Outbox {
		return PastOutbox
	}
	var outbox, ordinary, both bool
	for _, m := range cp.Members {
		switch {
		case m.OID != oid:
			ordinary = ordinary || slices.Contains(m.Guests, oid)
		case m.Outbox && m.Left == nil:
			return PastOutbox
		case m.Left == nil: // with or without a proof, because the stream introduces only ordinary tables
			return pastOrdinary(m.WasOutbox)
		case m.Outbox, !WasStreamed(m): // the latter is from AwaitOutbox
			outbox = true
		default:
			ordinary, both = true, both || m.WasOutbox
		}
	}
	// A release without members has stored none, and checkpoint set --accept-source drops those of outboxes.
	mayLackMember := cp.LastPoll.LSN == 0 || cp.Tables[oid].State != ""
	switch {
	case outbox:
		return PastOutbox
	case ordinary:
		return pastOrdinary(both)
	case mayLackMember:
		return PastOutbox
	}
	return PastNone
}

func pastOrdinary(wasOutbox bool) Past {
	if wasOutbox {
		return PastBoth
	}
	return PastOrdinary
}
