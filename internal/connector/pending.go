package connector

import (
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/snapshot"
)

// SendsOnlyPending reports whether a first start sends the undelivered rows of an outbox, and no others.
func (s Spec) SendsOnlyPending(table string) bool {
	if !s.Snapshot.ReadsOutbox(table) {
		return false
	}
	after := s.After.Of(table)
	skipsMarked := after == AfterMark && glob.Value(s.Snapshot.Outbox, table) == snapshot.BacklogPending
	return skipsMarked || after == AfterDelete
}
