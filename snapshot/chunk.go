package snapshot

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Table describes a table to read, from the catalog and the configuration.
type Table struct {
	OID    uint32
	Schema string
	Name   string
	// Partitioned, like the name, is only where a read begins. It follows the OID if they are outdated.
	Partitioned bool
	// Key holds the columns that identify a row in every change, in read order. They come from the replica
	// identity, from the primary key under FULL or NOTHING, or else from source.keys. It is nil if there are none.
	Key []string
	// Identity holds the columns that match a change to its row, if they differ from Key. That is the primary key
	// of an outbox table that is read in another order.
	Identity []string
	// Whole means that the table cannot be read by key ranges: it has no key, or the key has no unique index on NOT
	// NULL columns.
	Whole bool
	// Configured is the table's entry in source.keys, or nil. It becomes Key if the table has no key.
	Configured []string
	// Estimate is the planner's row count; -1 if unknown.
	Estimate int64
	// HiddenKey means that the key includes hidden columns. The checkpoint then holds no keys, so a read cannot
	// resume after a restart.
	HiddenKey bool
	// Outbox means that the rows are events, which must not be emitted twice.
	Outbox bool
	// ByXmin means that Key has no useful order, so the rows of an outbox go by their transaction ids; see ranks.go.
	// AsListed means that an OrderKeys returns its rows in the order of its keys.
	ByXmin, AsListed bool
	// Where is a SQL condition that selects an outbox table's pending rows, or repeats source.rows. A request's
	// condition is in Order.Where.
	Where string
}

// String returns schema.table, unquoted.
func (t Table) String() string { return t.Schema + "." + t.Name }

// OrderKind is the kind of a read order.
type OrderKind uint8

// The kinds of orders.
const (
	// OrderPlan inspects the table. It returns Chunk.Shape, Chunk.Splits if Pieces > 1, and Chunk.End if requested.
	OrderPlan OrderKind = iota + 1
	// OrderRange reads the keys in (After, To] in order, until Rows or Bytes is reached.
	OrderRange
	// OrderKeys reads the rows of Keys, in any order. An order of a Merger stops when Bytes is reached.
	OrderKeys
	// OrderWhole reads the table in one transaction and returns several Chunks. The first has no rows and is sent
	// as soon as the MVCC snapshot is known. The others are limited by Rows and Bytes, and the final one has Last
	// set.
	OrderWhole
	// OrderSnapshot reads only the current MVCC snapshot and LSN.
	OrderSnapshot
)

// Order is a read order from the Merger to a reader. It runs in one REPEATABLE READ READ ONLY transaction, which
// locks the table before it takes its snapshot.
type Order struct {
	ID    uint64
	Kind  OrderKind
	Table Table
	Where string // of a request or a first snapshot; empty: none
	// Omits, if not nil, returns the indexes of the columns that no record has. They are not fetched. The readers call
	// it from their own goroutines.
	Omits func(*replication.Relation) []int
	// OneStatement makes an OrderWhole ask for all rows at once, so that statement_timeout limits the whole read.
	OneStatement bool

	Key   []string // for OrderRange and OrderKeys: the columns of After, To and Keys
	After []string // nil: from the beginning
	To    []string // nil: to the end
	Keys  [][]string
	// Pages, if not nil, replaces After and To: the rows are read in physical order.
	Pages  *checkpoint.PageRange
	Pieces int  // for OrderPlan: how many ranges are wanted
	End    bool // for OrderPlan and OrderRange: asks for the greatest key

	Rows  int
	Bytes int64

	// Xmin asks for each row's xmin (Chunk.Xmins).
	Xmin bool
	// Test is a SQL condition that is evaluated for each row (Chunk.Passed).
	Test string
	// Since, if not zero, requests Chunk.Unbroken: whether the stream has all row changes of the transactions that
	// Since does not see. If it does not, xmins are not read.
	Since MVCC
	// Flushed delays the result until the WAL up to its LSN is on disk, so that a server crash cannot undo what was
	// read.
	Flushed bool

	// Private to the Merger: the range to read, and the newest snapshot known when the order was issued. The
	// order's own snapshot is at least as new. On a replica, a zero floor asks for all that is committed now.
	span      *span
	floor     MVCC
	cancelled atomic.Bool
	rereads   []question // of Keys
	onReplica bool
	order     string // for OrderPlan: Options.Order, if it may choose physical order

	needs    checkpoint.LSN        // what a replica must have replayed; if 0, the reader sets it
	failure  atomic.Pointer[error] // why the reader retries
	keyOrder string                // of After and To; see sortsAlike
	seen     uint64                // the order sees the changes up to this number; see Merger.changes
	// pins asks for the keys of the range instead of rows. pinned, if not nil, limits the rows. See pinned.go.
	pins    bool
	pinned  *pinnedKeys
	pinning *keyFile // what earlier orders have pinned, if that is not all
	// asksCeiling asks an OrderPlan for TableProgress.Newest. ceiling is that value, for an OrderRange.
	asksCeiling bool
	ceiling     string
	ranks       ranks // for an OrderRange
	// See xmin.go.
	asksXmin     bool
	databaseXmin checkpoint.XID
}

// Cancelled reports whether the result is no longer needed. The reader may stop, but must still return a Chunk.
func (o *Order) Cancelled() bool { return o.cancelled.Load() }

// stopsAtBytes reports whether the order's query is cut at Bytes. Only a Merger asks again for the keys that are left.
func (o *Order) stopsAtBytes() bool { return o.Kind == OrderRange || o.rereads != nil }

// Chunk is the result of an Order.
type Chunk struct {
	Order *Order
	// Gone means that the table was dropped or is no longer published.
	Gone bool
	// Err is a permanent failure, such as a *checkpoint.Refusal for a missing privilege or setting. Readers retry
	// lost connections themselves.
	Err error

	// Snapshot is what the chunk certainly sees. That of a replica has commit LSNs in place of xids.
	Snapshot MVCC
	own      MVCC // as the server reports it; a replica's lacks the running transactions
	// LSN is the end of the WAL at or shortly after the snapshot. Every transaction that the snapshot sees ends at
	// or before it.
	LSN  checkpoint.LSN
	Time time.Time // the server's clock, UTC

	// Shape is the table's definition under the snapshot. Its Relation pointer only changes when the definition
	// does.
	Shape    Shape
	keyOrder string // see sortsAlike
	// Splits, for OrderPlan, holds the keys that divide the table into Order.Pieces ranges of similar size. A small
	// table gets fewer.
	Splits [][]string
	// End is the greatest key, if requested; nil if the table is empty.
	End     []string
	ceiling string // see Order.asksCeiling
	ranks   ranks  // for OrderPlan, with Table.ByXmin
	// Pages is not nil if an OrderPlan chooses physical order, or if Order.Pages names another file than its leaf
	// has. It then is all of the first leaf from that one on that has pages, or zero if there is none. File is 0 if that
	// leaf cannot be read in physical order. The chunk has no rows.
	Pages *checkpoint.PageRange
	// pinned or pinning is for the next order of the range. pinFailure says why the keys were given up.
	pinned     *pinnedKeys
	pinning    *keyFile
	pinFailure string

	Rows    Rows
	Xmins   []checkpoint.XID // by row, if requested
	Passed  []bool           // likewise
	places  []uint64         // by row, for Order.Pages
	omitted []int            // the columns that are null because they were not fetched
	// Unbroken means that the table's inserts and updates have been published continuously since Order.Since, and
	// that it was not altered or rewritten.
	Unbroken bool
	// Last means that the range or table has no more rows.
	Last bool
	// Broken means that the connection was lost during an OrderWhole. Its rows are invalid, and the table must be
	// read again. No further chunk follows.
	Broken bool

	slot chan struct{} // for OrderWhole: semaphore that Recycle releases
}

// Shape is the definition of a table.
type Shape struct {
	// Relation is as the stream's RELATION message would describe the table: the
	// published columns in the table's order.
	Relation *replication.Relation
	// Key holds the key columns as indexes into Relation.Columns, in the order of Table.Key, or nil. It may differ
	// from Order.Key after DDL.
	Key      []int
	Whole    bool
	Estimate int64
}

// Rows holds rows as text in one arena. As in a DataRow message, each value is a 32-bit length (-1 for null)
// followed by the bytes.
type Rows struct {
	arena   []byte
	at      []int // where each row begins
	columns int
}

// Reset empties r and sets the number of columns. It keeps the memory.
func (r *Rows) Reset(columns int) {
	r.arena, r.at, r.columns = r.arena[:0], r.at[:0], columns
}

// Add appends a row; nil values are null. It copies them.
func (r *Rows) Add(values [][]byte) {
	r.at = append(r.at, len(r.arena))
	for _, v := range values {
		n := int32(len(v))
		if v == nil {
			n = -1
		}
		r.arena = binary.BigEndian.AppendUint32(r.arena, uint32(n))
		r.arena = append(r.arena, v...)
	}
}

// Len is the number of rows.
func (r *Rows) Len() int { return len(r.at) }

// Bytes returns the size of the rows.
func (r *Rows) Bytes() int { return len(r.arena) }

// Tuple returns row i, reusing dst. Its values point into the arena and are valid until Reset.
func (r *Rows) Tuple(i int, dst replication.Tuple) replication.Tuple {
	dst = dst[:0]
	at := r.at[i]
	for range r.columns {
		n := int(int32(binary.BigEndian.Uint32(r.arena[at:])))
		at += 4
		if n < 0 {
			dst = append(dst, replication.Value{Kind: replication.ValueNull})
			continue
		}
		dst = append(dst, replication.Value{Kind: replication.ValueText, Text: r.arena[at : at+n : at+n]})
		at += n
	}
	return dst
}
