package checkpoint

import "slices"

// LeftOut is a range of inserts into an outbox that are no events, because the operator or the file has called them copies.
type LeftOut struct {
	OID uint32 `json:"oid"`
	ChangeRange
	// Marked limits it to the rows that were inserted with their mark.
	Marked bool `json:"marked,omitzero"`
}

// HasLeftOutMarked reports whether rows were left out because of their mark.
func (m Member) HasLeftOutMarked() bool {
	return slices.ContainsFunc(m.LeftOut, func(l LeftOut) bool { return l.Marked })
}
