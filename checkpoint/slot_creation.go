package checkpoint

import (
	"errors"
	"slices"
)

// KeySlot is the key of the SlotCreation record.
const KeySlot = "slot"

// SlotCreation holds the facts that are only available while a slot is created. It is written immediately, outside
// a transaction. If a first start ends before its first checkpoint, the next start can then continue as a first
// start.
type SlotCreation struct {
	Slot     string
	LSN      LSN // where the slot begins
	Source   Source
	Snapshot string // the MVCC snapshot that sees what the slot does not send
	// Before holds the OIDs of the tables published before the slot was created. Empty holds those of them that
	// were empty outbox tables.
	Before, Empty []uint32
}

// EncodeSlotCreation appends the value of the record to dst.
func EncodeSlotCreation(dst []byte, b *SlotCreation) []byte {
	dst = beginRecord(dst, requestVersion)
	dst = field(dst, "slot", b.Slot, appendString)
	dst = field(dst, "lsn", b.LSN, appendLSN)
	dst = field(dst, "source", b.Source, appendSource)
	dst = field(dst, "snapshot", b.Snapshot, appendString)
	dst = appendList(appendName(dst, "before"), b.Before, appendNumber)
	dst = appendList(appendName(dst, "empty"), b.Empty, appendNumber)
	return append(dst, '}')
}

type slotCreationRecord struct {
	Slot     string        `json:"slot"`
	LSN      *jsonLSN      `json:"lsn"`
	Source   *sourceRecord `json:"source"`
	Snapshot string        `json:"snapshot"`
	Before   []uint32      `json:"before"`
	Empty    []uint32      `json:"empty"`
}

// DecodeSlotCreation reads what EncodeSlotCreation wrote. A record of a newer major version is a
// *VersionError.
func DecodeSlotCreation(data []byte) (*SlotCreation, error) {
	var r slotCreationRecord
	if err := decode(KeySlot, data, &r); err != nil {
		return nil, err
	}
	if r.Slot == "" || r.LSN == nil || r.Source == nil {
		return nil, damaged(KeySlot, errors.New("it is incomplete"))
	}
	return &SlotCreation{Slot: r.Slot, LSN: LSN(*r.LSN), Source: Source(*r.Source),
		Snapshot: r.Snapshot, Before: r.Before,
		Empty: r.Empty}, nil
}

// Matches reports whether b describes this slot: the same name and database, with nothing confirmed yet.
func (b *SlotCreation) Matches(slot string, confirmed LSN, s Source) bool {
	return b != nil && b.Slot == slot && b.LSN == confirmed && b.Source.SystemID == s.SystemID &&
		b.Source.Database == s.Database
}

// WasPublished reports whether a table was published before the slot was created.
func (b *SlotCreation) WasPublished(oid uint32) bool {
	return b != nil && slices.Contains(b.Before, oid)
}

// WasEmpty reports whether an outbox table was empty when the slot was created.
func (b *SlotCreation) WasEmpty(oid uint32) bool { return b != nil && slices.Contains(b.Empty, oid) }
