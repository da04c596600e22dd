package checkpoint

import "time"

// TableState is the state of a table's snapshot.
type TableState string

// The states, in their order. A table that has none is not known yet.
const (
	// TableWaiting means that transactions older than its publication change or request are still running. No chunk
	// is read until they have ended.
	TableWaiting TableState = "waiting"
	// TablePending means that the table is queued.
	TablePending TableState = "pending"
	// TableReading means that some rows are delivered, or are about to be.
	TableReading TableState = "reading"
	// TableDone means that every row is delivered. Only a request causes a re-read.
	TableDone TableState = "done"
)

// TableProgress is the progress of one table's snapshot, kept under the table's OID. It
// is written in the Kafka transaction of the rows that it counts (DESIGN, invariant 2).
type TableProgress struct {
	Table string     `json:"table"` // schema.table, for display
	State TableState `json:"state"`
	// Key holds the columns by which the ranges are read, in their order. Nil before the
	// first chunk, and for a table that is read whole.
	Key []string `json:"key,omitzero"`
	// KeyOrder identifies how Key sorts, which the ranges depend on. It is empty if unknown.
	KeyOrder string `json:"key_order,omitzero"`
	// Ranges are those not finished; nil before the first chunk and when all are read.
	Ranges []Range `json:"ranges,omitempty"`
	// Newest, if not empty, is the greatest value of Key's second column in an outbox's backlog. The first column is
	// then a sequence number, which does not sort new rows after the end of Ranges.
	Newest string `json:"newest,omitzero"`
	// Ranks, if not nil, has a hash of four bytes for each key of an outbox's backlog. The rows are read in that order.
	Ranks []byte `json:"ranks,omitzero"`
	// Pages holds what is left of a read in physical order. Ranges then has one range of all keys, so a release that
	// does not know Pages reads the table from the beginning.
	Pages []PageRange `json:"pages,omitempty"`
	// Again holds the keys to re-read before the table is done, because a change was delivered with missing
	// columns. The keys are unique, and new ones are appended.
	Again [][]string `json:"again,omitempty"`
	// Whole means that the table is read in one transaction. A restart reads it from the beginning.
	Whole bool `json:"whole,omitzero"`
	// Beside means that the stream no longer waits for this outbox table's backlog, and runs concurrently with the
	// read.
	Beside bool `json:"beside,omitzero"`
	// FirstInsert is the lowest LSN of the inserts that the stream has delivered while this outbox table is read. It is
	// the highest possible LSN if there are none, and 0 if unknown.
	FirstInsert LSN `json:"first_insert,omitzero"`
	// Unpublished is an LSN at which this outbox table was not yet published, or 0. The rows before it belong to the
	// read.
	Unpublished LSN `json:"unpublished,omitzero"`
	// Streamed means that this is the first snapshot since the slot was created. The stream has sent all rows
	// written since then in full, except for the keys in Again. The snapshot skips those rows.
	Streamed bool  `json:"streamed,omitzero"`
	Rows     int64 `json:"rows"` // delivered as reads so far
	// Paused means that an operator has suspended the read. Cancelled means that it is done without all rows.
	Paused    bool `json:"paused,omitzero"`
	Cancelled bool `json:"cancelled,omitzero"`
	// Began is when the first chunk was requested; zero until then.
	Began time.Time `json:"began_us,omitzero"`
	// Request is the request that caused this snapshot; nil for a table's first snapshot.
	Request *Request `json:"request,omitzero"`
}

// Range is a range of keys that is not fully delivered. A key is the text of its columns under the session
// settings, and may contain any bytes.
type Range struct {
	After []string `json:"after,omitzero"` // the last key delivered; nil: from the beginning
	To    []string `json:"to,omitzero"`    // the last key that belongs to the range; nil: to the end
}

// PageRange is a part of a table's file that is not delivered. A place in a file is a ctid: its page times 65,536, plus
// its item.
type PageRange struct {
	// Leaf is the OID of the table or partition. If File is 0, the range is all of those from this OID on.
	Leaf uint32 `json:"leaf"`
	File uint32 `json:"file"` // its relfilenode
	From uint64 `json:"from"` // the first place that belongs to the range
	To   uint64 `json:"to"`   // the first that does not
}

// Request asks for a re-read of tables. It is a separate record in the checkpoint topic, with the key
// "request/<ID>". See NewControl for those with an Action.
type Request struct {
	ID      string   `json:"id,omitzero"`
	Tables  []string `json:"tables"` // schema.table
	Action  Action   `json:"action,omitzero"`
	Where   string   `json:"where,omitzero"`   // SQL condition; empty: every row
	Replace bool     `json:"replace,omitzero"` // emit a truncate first
	// Parts holds the OIDs of the attached partitions that Where selects, if the connector asked for those.
	Parts []uint32  `json:"parts,omitempty"`
	At    time.Time `json:"at_us,omitzero"`
}
