package checkpoint

import (
	"maps"
	"time"
)

// Checkpoint is the state that a restart resumes from. It is written only inside
// the Kafka transaction that delivers the records before it (DESIGN, invariant 2).
type Checkpoint struct {
	Position     Position
	Source       Source
	Publications []Publication
	// Partitions is the partition count of each topic when it was last written to. It is stored in the state record.
	// The producer keeps it in its Log, so only Load sets this field.
	Partitions map[string]int32
	// KeyPartitions is the count among which a topic's keys are divided, if that differs from Partitions. It is the
	// earlier count of a topic that has got more partitions. Like Partitions, only Load sets it. See KeyCounts.
	KeyPartitions map[string]int32
	// NewKeyPartitions holds the counts that apply from this delivery on, by an operator's decision. Load leaves it nil.
	NewKeyPartitions map[string]int32
	// Producers holds the Kafka producer ids with which the connector has committed, oldest first. They show which
	// records are its own. Like Partitions, only Load sets it.
	Producers []int64
	// Postponed holds the topics that may have an open Kafka transaction. Like Partitions, only Load sets it.
	Postponed []Postponed
	// Tables is the snapshot progress by table OID. Load returns all tables. A delivery passes only those that
	// changed, and the Log keeps the rest. A TableProgress without a State removes the table. The Log copies the
	// values, except for individual keys and Requests, which must not be modified.
	Tables map[uint32]TableProgress
	// Trees holds the partitions of each table that is captured through its root, by OID. Load returns all trees. A
	// delivery passes only those that changed, with nil to remove one. A Tree is immutable.
	Trees map[uint32]Tree
	// Members holds the current and former captured tables, by schema.table. Load returns all members. A delivery
	// passes only those that changed. A Member is immutable.
	Members map[string]Member
	// Schemas holds the shapes that schema-change records have announced. Load returns all of them. A delivery passes
	// only those that changed.
	Schemas Schemas
	// CutCounts counts the delivered part of Position.Cut; nil if transaction records are off.
	CutCounts *Counts
	// Bindings is immutable. A delivery passes nil or the same pointer to keep it, and another to replace it.
	Bindings *Bindings
	// LastPoll is the last catalog poll that matched Members; zero before the first.
	LastPoll CatalogPoll
	// SlotSnapshot is the MVCC snapshot at the slot's creation, in the format of pg_current_snapshot().
	// Transactions that it does not see are in the stream. It is empty if unknown or no longer needed.
	SlotSnapshot string
	// Requests is the offset in the checkpoint topic up to which requests have been accepted into Tables.
	Requests int64
	// AcceptedRequests holds the IDs of the requests whose records this delivery deletes. They are in Tables now,
	// or need no action. Load leaves it nil.
	AcceptedRequests []string
	// NewRequests holds the requests whose records this delivery writes, for signals. Load leaves it nil.
	NewRequests []Request
	// After is the restart state for marking or deleting outbox rows; nil if that is not configured.
	After *After
	// Undelivered is the JSON object that counts the events that are dead letters, or empty. FORMAT.md describes it.
	Undelivered string
	// Rewound is the LSN of the last run --from-lsn: a restart with the same one does not
	// rewind again. 0 before the first.
	Rewound LSN
	// RecordVersion is at least the highest version of a delivered record; 0 if format.version was never on.
	RecordVersion int64
	// Anchor is the last known position of the anchor slot; zero before it is created.
	Anchor Anchor
	// Replay holds the parameters of a replay; nil in a connector's checkpoint.
	Replay *Replay
}

// Anchor is a position of the anchor slot. Everything before LSN was committed by the server time At. It is only
// valid while the slot is at LSN.
type Anchor struct {
	LSN LSN
	At  time.Time
}

// Replay is the range of a replay: the transactions whose commit record ends after From and at or before To. Asked
// holds the flags that started it. A resumed replay must have the same flags.
type Replay struct {
	From  LSN    `json:"from"`
	To    LSN    `json:"to"`
	Asked string `json:"asked"`
}

// Source identifies the database that the position belongs to. Comparing LSNs of different clusters gives no error,
// so the source is checked first.
type Source struct {
	SystemID string `json:"system_id"` // IDENTIFY_SYSTEM's systemid, a 64-bit number in decimal
	Database string `json:"database"`
	Timeline int32  `json:"timeline"`
}

// Publication is a publication that the stream uses. From its Horizon on, every change finds the publication in the
// catalog. Using it earlier ends the stream (PostgreSQL 14 to 17) or silently loses changes (18).
//
// A Horizon of 0 is not known yet. It only changes if a session keeps delivering without the publication. It then
// moves past the delivered changes.
type Publication struct {
	Name    string `json:"name"`
	Horizon LSN    `json:"horizon"`
}

// IsZero reports whether c is the checkpoint before the first one.
func (c Checkpoint) IsZero() bool { return c.Position.IsZero() && c.Source == Source{} }

// KeyCounts returns, for each topic that was written to, among how many partitions its keys are divided.
func (c Checkpoint) KeyCounts() map[string]int32 {
	counts := make(map[string]int32, len(c.Partitions))
	maps.Copy(counts, c.Partitions)
	maps.Copy(counts, c.KeyPartitions)
	return counts
}
