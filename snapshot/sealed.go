package snapshot

import (
	"github.com/walrelay/walrelay/internal/base/sealed"
	"github.com/walrelay/walrelay/replication"
)

type (
	mergerBox = sealed.Box[sealedMerger]
	orderBox  = sealed.Box[sealedOrder]
)

// sealedMerger is what sealed.Open returns for a Merger.
type sealedMerger struct {
	m *Merger
	// LooksAhead means that the caller answers NeedsLookAhead.
	LooksAhead bool
	// Omits is passed on to the orders. A change without these columns is complete.
	Omits func(*replication.Relation) []int
	// HidesKey, if not nil, is Table.HiddenKey for a key that a read has found or stored.
	HidesKey func(table string, key []string) bool
	// FindRenamed, if not nil, returns the indexes of an outbox table's columns in rows that have other names for them,
	// or nil.
	FindRenamed func(rel *replication.Relation, names []string) []int
}

// sealedOrder is what sealed.Open returns for an Order.
type sealedOrder struct {
	// Omits, if not nil, returns the indexes of the columns that no record has. They are not fetched. The readers call
	// it from their own goroutines.
	Omits func(*replication.Relation) []int
}
