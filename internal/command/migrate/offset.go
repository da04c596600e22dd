package migrate

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
)

// Offset is what Kafka Connect stores for Debezium's last acknowledged record.
//
// LSN is that change's own LSN, so it is no place to resume at: transactions that commit later can have lower ones.
// Only Commit, the end of the previous transaction, is ordered.
type Offset struct {
	LSN       uint64 `json:"lsn"`
	Processed uint64 `json:"lsn_proc,omitempty"` // 0 until Debezium has streamed
	Commit    uint64 `json:"lsn_commit,omitempty"`
	// Events counts the rows sent at LSN, which the rows of a COPY share. Older releases lack it.
	Events uint64 `json:"lsn_events_processed,omitempty"`
	XID    int64  `json:"txId,omitempty"`
	Type   string `json:"messageType,omitempty"` // older releases lack it
	Micros int64  `json:"ts_usec"`

	Snapshot    any    `json:"snapshot,omitempty"` // its kind, or a boolean in older releases
	LastRecord  bool   `json:"last_snapshot_record,omitempty"`
	Completed   bool   `json:"snapshot_completed,omitempty"`
	Incremental string `json:"incremental_snapshot_collections,omitempty"`
}

// Unfinished reports whether Debezium was stopped during a snapshot.
func (o Offset) Unfinished() bool {
	return o.inSnapshot() && !o.Completed && !o.LastRecord || o.Incremental != "" && o.Incremental != "[]"
}

func (o Offset) inSnapshot() bool {
	return !slices.Contains([]any{nil, false, "INCREMENTAL"}, o.Snapshot)
}

// inTransaction reports whether the offset names a change in the transaction XID.
func (o Offset) inTransaction() bool {
	return !o.inSnapshot() && o.XID != 0 && o.Processed == o.LSN && o.Type != "COMMIT" && o.Type != "BEGIN" &&
		(o.Type != "" || o.LSN != o.Commit)
}

// floor returns the LSN up to which every transaction was sent or is part of the snapshot.
func (o Offset) floor() checkpoint.LSN {
	if o.inSnapshot() && !o.Unfinished() && o.Processed == 0 {
		return checkpoint.LSN(max(o.LSN, o.Commit))
	}
	return checkpoint.LSN(o.Commit)
}

// clockSlack is how far the clocks of PostgreSQL, Kafka Connect and Kafka may differ.
const clockSlack = time.Minute

// location is an offset as a position in the stream.
type location struct {
	position checkpoint.Position
	// slotAhead means that the slot has passed WAL which the offset does not show as sent. position is the slot's.
	slotAhead bool
	// inDoubt is set if the offset's change may be only partly sent. A delete or a key change has several records
	// with the same offset. before is the position that sends it again.
	inDoubt bool
	op      replication.Op
	before  checkpoint.Position
	// next is the commit time of the first change after position; zero if there is none.
	next time.Time
}

// wal is the slot's stream, from its confirmed LSN.
type wal struct {
	next           func(context.Context) (*replication.Event, error)
	confirmed, end checkpoint.LSN
	keys           map[string][]string // source.keys
}

// locate finds the offset in the stream. Debezium sends in stream order, so it has sent everything before that.
func (w wal) locate(ctx context.Context, o Offset) (location, error) {
	l := location{position: checkpoint.Beginning(max(w.confirmed, o.floor()))}
	if checkpoint.LSN(max(o.LSN, o.Commit)) > w.end {
		return l, refuseForeign("is beyond the end of the WAL")
	}
	found := false
	if o.inTransaction() {
		var err error
		if found, err = w.findChange(ctx, o, &l); err != nil {
			return l, err
		}
		if !found && w.confirmed <= checkpoint.LSN(max(o.LSN, o.Commit)) {
			return l, refuseForeign("names a change that the slot does not send")
		}
	}
	if l.slotAhead = !found && w.confirmed > checkpoint.LSN(max(o.LSN, o.Commit)); l.slotAhead {
		l.next = time.UnixMicro(o.Micros) // the search may have passed the first change
		return l, nil
	}
	return l, w.findNext(ctx, &l)
}

// read returns the next event, or nil at the end of the WAL.
func (w wal) read(ctx context.Context) (*replication.Event, error) {
	ev, err := w.next(ctx)
	if err != nil || ev.Kind == replication.KindProgress && ev.LSN >= w.end ||
		ev.Kind == replication.KindBegin && ev.Txn.CommitLSN >= w.end {
		return nil, err
	}
	return ev, nil
}

func (w wal) findChange(ctx context.Context, o Offset, l *location) (found bool, err error) {
	left := max(o.Events, 1)
	if o.Type == "MESSAGE" {
		left = 1 // messages are not counted, and can share their LSN with the next row
	}
	var cursor, previous replication.CutCursor
	for {
		ev, err := w.read(ctx)
		if ev == nil ||
			ev.Kind == replication.KindBegin && ev.Txn.CommitTime.Sub(time.UnixMicro(o.Micros)) > clockSlack {
			return false, err
		}
		if ev.Kind == replication.KindBegin {
			cursor = replication.NewCutCursor(ev.Txn, checkpoint.Position{})
		}
		c := ev.Change
		if ev.Kind != replication.KindChange || c.Txn == nil || uint32(c.Txn.XID) != uint32(o.XID) {
			continue
		}
		previous = cursor
		cursor.Locate(c)
		if uint64(c.LSN) != o.LSN || o.Type != "" && (c.Op == replication.OpMessage) != (o.Type == "MESSAGE") {
			continue
		}
		if left--; left > 0 {
			continue
		}
		if !l.position.HasTransaction(c.Txn.CommitLSN) {
			l.position, l.before = inside(c.Txn, cursor), inside(c.Txn, previous)
			// Without a type, the offset may be that of BEGIN, which has the LSN of the first row.
			if o.Type == "" && c.Seq == 0 || w.hasSeveralRecords(c) {
				l.inDoubt, l.op = true, c.Op
			}
		}
		return true, nil
	}
}

// findNext finds the first change that is not sent, and completes a transaction that has no more changes.
func (w wal) findNext(ctx context.Context, l *location) error {
	for {
		ev, err := w.read(ctx)
		switch {
		case ev == nil:
			return err
		case ev.Kind == replication.KindCommit && ev.Txn.CommitLSN == l.position.Cut.CommitLSN:
			l.position = after(ev.Txn)
		case ev.Kind == replication.KindChange && ev.Change.Txn != nil &&
			!l.position.HasTransaction(ev.Change.Txn.CommitLSN):
			l.next = ev.Change.Txn.CommitTime
			return nil
		}
	}
}

func (w wal) hasSeveralRecords(c *replication.Change) bool {
	if c.Op != replication.OpUpdate || len(c.Old) == 0 {
		return c.Op == replication.OpDelete
	}
	key := c.Relation.Key()
	return len(key) == 0 || len(glob.Value(w.keys, c.Relation.Schema+"."+c.Relation.Name)) > 0 ||
		slices.ContainsFunc(key, func(i int) bool { return !reflect.DeepEqual(c.Old[i], c.New[i]) })
}

func after(txn *replication.Transaction) checkpoint.Position {
	return checkpoint.Position{LSN: txn.EndLSN, CommitLSN: txn.CommitLSN, CommitTime: txn.CommitTime}
}

// inside returns the position after the changes that a cursor has seen. Its LSN is the start of the commit record,
// because non-transactional messages before that have been sent too.
func inside(txn *replication.Transaction, seen replication.CutCursor) checkpoint.Position {
	if seen.Changes() == 0 {
		return checkpoint.Beginning(txn.CommitLSN)
	}
	p := seen.Cut(checkpoint.Position{LSN: txn.CommitLSN})
	if !seen.MayCut() { // a place would stand for all tables of the TRUNCATE
		p.CutAt = checkpoint.Place{}
	}
	return p
}

func refuseForeign(what string) error {
	return &checkpoint.Refusal{
		What:   "Debezium's offset " + what,
		Risk:   "it belongs to another database, or the database was restored",
		Remedy: "check --offsets and the database; walrelay run without a takeover starts at the slot's position",
	}
}
