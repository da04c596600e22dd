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
	Slot     string `json:"slot"`
	LSN      LSN    `json:"lsn"` // where the slot begins
	Source   Source `json:"source"`
	Snapshot string `json:"snapshot"` // the MVCC snapshot that sees what the slot does not send
	// Before holds the OIDs of the tables published before the slot was created. Empty holds those of them that
	// were empty outbox tables.
	Before []uint32 `json:"before"`
	Empty  []uint32 `json:"empty"`
}

// EncodeSlotCreation appends the value of the record to dst.
func EncodeSlotCreation(dst []byte, b *SlotCreation) []byte {
	return encode(dst, &versioned[SlotCreation]{Version: requestVersion, Fields: *b})
}

// DecodeSlotCreation reads what EncodeSlotCreation wrote. A record of a newer major version is a
// *VersionError.
func DecodeSlotCreation(data []byte) (*SlotCreation, error) {
	var b SlotCreation
	if err := decode(KeySlot, data, &b); err != nil {
		return nil, err
	}
	if b.Slot == "" {
		return nil, damaged(KeySlot, errors.New(`"slot" is missing`))
	}
	return &b, nil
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
