package repair

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Detector compares each record of a table with the earlier ones. membership.Tracker implements it.
type Detector interface {
	// CoverRecords records that a repair or a warning answers for all records that a name has so far.
	CoverRecords(table string, received checkpoint.LSN)
	// AdoptRecords makes the records under a table's name its own.
	AdoptRecords(t snapshot.Table)
	// ProbeKeys marks the tables whose last record has another key than a read would send.
	ProbeKeys(received checkpoint.LSN, describe func(oid uint32) (*replication.Relation, error))
	// MarkIfEarly reports whether a change is older than its table's first proof, and then marks the table.
	MarkIfEarly(c *replication.Change) bool
	// EarlyRisk returns why changes after a table's early records may be missing, or "".
	EarlyRisk(oid uint32) string
	// TypedKeys reports whether a key's bytes include its schema or the schema's id, which no comparison looks at.
	TypedKeys() bool
}
