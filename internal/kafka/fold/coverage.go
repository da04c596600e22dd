package fold

// Expiry holds the partitions that lack records which consumers may still have applied.
type Expiry map[int32]bool

// Continue records that a fold, which has the records below read, continues where the topic now starts. It
// needs no records below replaced.
func (e Expiry) Continue(read, replaced, start Offsets) {
	for partition, offset := range start {
		if offset > max(read[partition], replaced[partition]) {
			e[partition] = true
		}
	}
}

// Truncate records a truncate of the table, which makes up for what is gone before it.
func (e Expiry) Truncate(partition int32) { delete(e, partition) }

// Coverage is what a fold could not see, or not judge. A sweep, verify and the audit each fill one in, and Gap alone
// decides whether they may call a topic repaired or equal.
type Coverage struct {
	Expiry Expiry
	// Doubted means that the stream may have missed deletes. Otherwise a key whose records have expired still has its
	// row, or has had its delete (invariant 10).
	Doubted bool
	// These count the keys without a row that stay: they may be another writer's, an operator keeps them, or they are
	// excused although they may come from a history that the server has lost.
	Unproven, Kept, Lost int64
	// Truncatable counts the keys without a row that a skipped truncate may have left.
	Truncatable int64
	// Unrecorded counts the rows that need no record, and so were not compared.
	Unrecorded int64
	// Perishable counts the rows whose last record, in a compacted topic, lacks a value.
	Perishable int64
	// Partial means that rows are dead letters, or were sent without a value that no repair would bring.
	Partial bool
}

// Gap is why a fold is incomplete. It follows "because" in messages.
type Gap string

// The gaps, gravest first.
const (
	Complete        Gap = ""
	Expired         Gap = "retention has removed records, and consumers may have missed the deletes of their keys"
	UnprovenKeys    Gap = "keys without a row may belong to this table or to another"
	LostHistory     Gap = "rows may come from a history that the server has lost"
	CompactedValues Gap = "the last records of some rows lack values, which compaction removes"
	PartialRows     Gap = "some rows are dead letters, or were sent without a value"
	SkippedTruncate Gap = "keys without a row may be from a skipped truncate, or may have lost their deletes"
	ReloadedRows    Gap = "source.dropped-partitions keeps the former rows of a truncated or reloaded partition"
	KeptKeys        Gap = "keys without a row are kept on purpose"
	UnrecordedRows  Gap = "rows have no record to compare with"
)

// Gap returns why the fold does not show all that consumers hold against the table.
func (c Coverage) Gap() Gap {
	switch {
	case len(c.Expiry) > 0 && c.Doubted:
		return Expired
	case c.Unproven > 0:
		return UnprovenKeys
	case c.Lost > 0:
		return LostHistory
	case c.Perishable > 0:
		return CompactedValues
	case c.Partial:
		return PartialRows
	case c.Truncatable > 0:
		return SkippedTruncate
	case c.Kept > 0:
		return KeptKeys
	case c.Unrecorded > 0:
		return UnrecordedRows
	}
	return Complete
}
