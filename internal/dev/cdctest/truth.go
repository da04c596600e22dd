package cdctest

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// Truth records what a workload did to the database. Logs are compared with it. It is exact as long as every
// COMMIT's outcome is known.
type Truth struct {
	Tables []*Table
	// Committed holds every transaction that was committed, in the order in which the
	// commits returned, which is not the commit order.
	Committed []*Txn
	// RolledBack holds the aborted transactions with their changes, so that a record from one can be identified.
	RolledBack []*Txn
	// Messages holds the non-transactional logical messages, which survive a rollback.
	Messages []Message
	// EarlyMessages are those from before Started, which the stream need not have.
	EarlyMessages []Message
	// Final holds each table's rows after the last transaction.
	Final map[string][]Row
	// Started is the tick at which the connector's slot was seen. Every commit sent after it must be in the stream;
	// 0 means all commits. Earlier ones may precede the slot's start and appear only in the snapshot.
	Started int64
	// Passes counts the requested snapshots of each table, excluding the first snapshot.
	Passes map[string]int
	// NoSnapshot means that the connector has taken no first snapshot.
	NoSnapshot bool
}

// Table is a table as the workload made it.
type Table struct {
	Schema, Name string
	Columns      []Column
	Full         bool // REPLICA IDENTITY FULL
	Outbox       bool
}

// Keyless reports whether the table has no key: its records have the key null and are in
// one partition, and its snapshot is read in one piece.
func (t *Table) Keyless() bool {
	return !slices.ContainsFunc(t.Columns, func(c Column) bool { return c.Key })
}

// Column is a column of a Table.
type Column struct {
	Name string
	Type string // PostgreSQL's internal type name: int4, text, timestamptz, ...
	Key  bool   // part of the primary key
	Big  bool   // storage external: may be an unchanged TOAST value, absent from an update
}

// ID returns schema.table.
func (t *Table) ID() string { return t.Schema + "." + t.Name }

// Row is a row: the text of each column of its table in a session with TimeZone
// UTC, nil for NULL.
type Row []*string

// Txn is a source transaction.
type Txn struct {
	XID     uint64
	Session int // the session that ran it
	Index   int // its number within the session
	// CommitSent and CommitDone are ticks of one counter, taken before COMMIT was sent and after it returned. If
	// one transaction's CommitDone is below another's CommitSent, its commit record comes first.
	CommitSent, CommitDone int64
	// Begun is a tick of the same counter, from before its first statement.
	Begun int64
	// Commit is the start of the commit record, or 0 without a Ledger.
	Commit  checkpoint.LSN
	Changes []Change // in the order in which they were made, rolled back savepoints left out
}

// Change is one change that a transaction made.
type Change struct {
	Op    byte   // c u d t, or m for a transactional message
	Table *Table // nil for a message
	// Old is the row before the change, or nil if unknown. New is the row after it.
	Old, New Row
	Message  Message
}

// Message is a logical message.
type Message struct {
	Prefix  string
	Content string
}

// table finds a table by its ID.
func (t *Truth) table(id string) *Table {
	i := slices.IndexFunc(t.Tables, func(x *Table) bool { return x.ID() == id })
	if i < 0 {
		return nil
	}
	return t.Tables[i]
}

// Layout holds the connector settings that determine the expected log.
type Layout struct {
	// Prefix is topics.prefix.
	Prefix string
	// Partitions is the partition count of every topic.
	Partitions int32
	// Captured reports whether a table's changes become records. Nil captures all.
	Captured func(table string) bool
	// CapturedMessage reports whether messages with this prefix become records. Nil captures all.
	CapturedMessage func(prefix string) bool
	// PublishesAll is true if the publication also sends an outbox table's updates, deletes and truncates
	// (publication-mode existing). They produce no record, but count in seq.
	PublishesAll bool
	// NoTombstones is format.tombstones: false.
	NoTombstones bool
}

func (l Layout) captured(table string) bool { return l.Captured == nil || l.Captured(table) }

func (l Layout) capturedMessage(prefix string) bool {
	return l.CapturedMessage == nil || l.CapturedMessage(prefix)
}

// published reports whether the server sends the change at all; what it sends counts
// in seq.
func (l Layout) published(c Change) bool {
	if c.Table == nil {
		return true // messages are always asked for
	}
	if c.Table.Outbox && c.Op != 'c' {
		return l.PublishesAll
	}
	return l.PublishesAll || l.captured(c.Table.ID())
}

// delivered reports whether the change becomes records.
func (l Layout) delivered(c Change) bool {
	switch {
	case c.Table == nil:
		return l.capturedMessage(c.Message.Prefix)
	case c.Table.Outbox:
		return c.Op == 'c' && l.captured(c.Table.ID())
	default:
		return l.captured(c.Table.ID())
	}
}

// topic returns the topic of a change's records.
func (l Layout) topic(c Change) string {
	switch {
	case c.Table == nil:
		return l.Prefix + ".message"
	case c.Table.Outbox:
		return "outbox.event." + c.text(c.New, "event_type")
	default:
		return l.tableTopic(c.Table)
	}
}

func (l Layout) tableTopic(t *Table) string { return l.Prefix + "." + t.ID() }

// text returns a column's text, "" for NULL and for a column that does not exist.
func (c Change) text(row Row, column string) string {
	if p := c.Table.value(row, column); p != nil {
		return *p
	}
	return ""
}

func (t *Table) value(row Row, column string) *string {
	i := slices.IndexFunc(t.Columns, func(x Column) bool { return x.Name == column })
	if i < 0 || i >= len(row) {
		return nil
	}
	return row[i]
}

// sameKey reports whether two rows have the same primary key.
func (t *Table) sameKey(a, b Row) bool {
	for i, c := range t.Columns {
		if c.Key && !equalText(a[i], b[i]) {
			return false
		}
	}
	return true
}

func equalText(a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}
