package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A new state record is due when one of these limits is exceeded: the entries in a delta, the number of position
// records with a delta, or the total bytes of their deltas. 32 topics or tables take a few kilobytes.
//
// A due state record is only written once the deltas have cost as many bytes as the last state record. So state
// records never cost much more than deltas. This matters with 20,000 tables: the state record has megabytes, and a
// snapshot changes some progress in every transaction.
const (
	DefaultMaxDelta   = 32
	DefaultMaxAge     = 1000
	DefaultMaxCarried = 256 << 10

	// A larger delta is never written. With the position, it might exceed a 1 MB message limit that the state
	// record still meets.
	maxDeltaBytes = 512 << 10
	// maxDeltaMembers is about how many members fit into such a delta.
	maxDeltaMembers = maxDeltaBytes / memberBytes

	// The usual sizes of a member, and of all that a state record has for one table.
	memberBytes, tableBytes = 256, 448
)

// Record is one record for the checkpoint topic. A nil Value is a tombstone.
type Record struct {
	Key   []byte
	Value []byte
}

// Log decides what a Kafka transaction writes to the checkpoint topic: always a position record, sometimes preceded
// by a state record. It is pure (no I/O, no clock). It holds the topics' partition counts, the tables' progress,
// the partition trees and the members.
//
// Invariants:
//
//  1. For each transaction, call Records, produce all records in order, commit, and call Committed. Calling Records
//     again without Committed means that the transaction was aborted. Its changes to tables are then discarded.
//  2. After an unknown outcome, discard the Log and create a new one from the result of Load (DESIGN, invariant 5).
//  3. A position record refers to a state record committed before or with it, and carries all changes since. So the
//     first state record at or after that offset, plus the delta, is the complete state, even after compaction.
//
// A Log is not safe for concurrent use.
type Log struct {
	counts       map[string]int32 // every topic, as the caller set it
	keyCounts    map[string]int32 // see Checkpoint.KeyPartitions
	tables       tableLog
	trees        valueLog[uint32, Tree]
	members      valueLog[string, Member]
	schemas      valueLog[string, []SchemaColumn]
	bindings     *Bindings // committed
	producers    []int64
	postponed    []Postponed
	stateChanged bool     // keyCounts, producers or postponed differ from the committed state record
	delta        Delta    // since the committed state record, including the current transaction
	stateOffset  int64    // of the committed state record; StateInSameTxn: none yet
	stateBytes   int      // its size
	age          int      // committed position records with a delta since then
	carried      int      // bytes of their deltas
	last         Position // committed

	// What the last call of Records put into the current transaction.
	pending      Position
	deltaBytes   int
	sentState    bool
	sentBindings *Bindings
	sentDelta    map[string]int32 // the part of delta.Partitions that the state record holds

	// With many tables, thousands of transactions in a row can carry the same delta, so it is encoded only once.
	encodedDelta   []byte
	isDeltaEncoded bool // encodedDelta is right for a transaction that changes no table

	maxDelta   int
	maxAge     int
	maxCarried int

	position []byte // reused
	state    []byte // not reused, because it is rare and can have megabytes
	records  []Record
}

// NewLog returns a Log that continues after last, which is the result of Load or a first start's initial
// checkpoint. Its first transaction writes a state record, so a run never depends on the state record of an earlier
// run.
func NewLog(last Checkpoint) *Log {
	l := &Log{
		counts:      maps.Clone(last.Partitions),
		keyCounts:   map[string]int32{},
		tables:      newTableLog(last.Tables),
		trees:       newValueLog(last.Trees, setTree),
		members:     newValueLog(last.Members, setMember),
		schemas:     newValueLog(last.Schemas, setSchema),
		bindings:    last.Bindings,
		producers:   last.Producers,
		postponed:   last.Postponed,
		stateOffset: StateInSameTxn,
		last:        last.Position,
		maxDelta:    DefaultMaxDelta,
		maxAge:      DefaultMaxAge,
		maxCarried:  DefaultMaxCarried,
	}
	l.delta = Delta{Partitions: make(map[string]int32), Tables: make(map[uint32]*TableDelta),
		Trees: make(map[uint32]Tree), Members: make(map[string]Member), Schemas: Schemas{}}
	maps.Copy(l.keyCounts, last.KeyPartitions)
	if l.counts == nil {
		l.counts = make(map[string]int32)
	}
	return l
}

// SetPartitions records a topic's partition count for the next transaction. It returns the previous count, or 0 for
// a new topic.
func (l *Log) SetPartitions(topic string, count int32) (old int32) {
	old = l.counts[topic]
	if old == count {
		return old
	}
	l.counts[topic] = count
	l.delta.Partitions[topic] = count
	l.isDeltaEncoded = false
	return old
}

// SetKeyPartitions records among how many partitions a topic's keys are divided. Call it after each SetPartitions.
func (l *Log) SetKeyPartitions(topic string, count int32) {
	old := l.keyCounts[topic]
	if count == l.counts[topic] {
		delete(l.keyCounts, topic)
	} else {
		l.keyCounts[topic] = count
	}
	l.stateChanged = l.stateChanged || l.keyCounts[topic] != old
}

// maxProducers limits Checkpoint.Producers. With transaction version 2, an id lasts for 32,767 transactions.
const maxProducers = 2000

// SetProducer records the producer id of the next transaction.
func (l *Log) SetProducer(id int64) {
	if n := len(l.producers); n == 0 || l.producers[n-1] != id {
		l.producers, l.stateChanged = append(slices.Clip(l.producers[max(0, n+1-maxProducers):]), id), true
	}
}

// Records returns the records that the transaction with checkpoint c must write to partition 0 of the checkpoint
// topic. Their order is: tombstones of accepted requests, the state record if due, the position record.
// c.Partitions is ignored in favour of the Log's counts. The records are valid until the next call.
//
// An error means that c violates the invariants of Position. That is a bug, and nothing must be committed.
func (l *Log) Records(c *Checkpoint) ([]Record, error) {
	if err := c.Position.Check(); err != nil {
		return nil, fmt.Errorf("write checkpoint: %w (%w)", err, ErrInvariant)
	}
	if c.Position.LSN < l.last.LSN {
		return nil, fmt.Errorf("write checkpoint: position %s is before the committed one, %s (%w)",
			c.Position, l.last, ErrInvariant)
	}
	l.pending, l.sentBindings = c.Position, cmp.Or(c.Bindings, l.bindings)
	changesTables := len(c.Tables)+len(c.Trees)+len(c.Members)+len(c.Schemas) > 0
	if changesTables {
		l.isDeltaEncoded = false
	}
	l.tables.stage(c.Tables)
	l.tables.delta(l.delta.Tables)
	l.trees.stage(c.Trees, l.delta.Trees)
	l.members.stage(c.Members, l.delta.Members)
	l.schemas.stage(c.Schemas, l.delta.Schemas)
	l.records = l.records[:0]
	for _, id := range c.AcceptedRequests {
		l.records = append(l.records, Record{Key: []byte(RequestKey(id))})
	}
	for _, r := range c.NewRequests {
		l.records = append(l.records, Record{Key: []byte(RequestKey(r.ID)), Value: EncodeRequest(nil, &r)})
	}
	removes := l.forgetRemoved(c.Members) // a delta cannot express that
	if l.sentState = removes || l.mustWriteState(); !l.sentState {
		if !l.isDeltaEncoded {
			l.encodedDelta = encodeDelta(l.encodedDelta[:0], &l.delta)
			l.isDeltaEncoded = !changesTables // an abort would discard those changes
		}
		l.position, l.deltaBytes = encodePosition(l.position[:0], c, l.stateOffset, l.encodedDelta), len(l.encodedDelta)
		l.sentState = l.stateDue()
	}
	if l.sentState {
		l.sentDelta = maps.Clone(l.delta.Partitions)
		members := l.members.whole()
		l.state = encodeState(make([]byte, 0, tableBytes*len(members)), l.counts, l.keyCounts, l.tables.whole(),
			l.trees.whole(), members, l.schemas.whole(), l.sentBindings, l.producers, l.postponed)
		l.position, l.deltaBytes = encodePosition(l.position[:0], c, StateInSameTxn, nil), 0
		l.records = append(l.records, Record{Key: []byte(KeyState), Value: l.state})
	}
	l.records = append(l.records, Record{Key: []byte(KeyPosition), Value: l.position})
	return l.records, nil
}

// forgetRemoved discards what is known about the topics of removed members, and reports whether there are any.
func (l *Log) forgetRemoved(members map[string]Member) (found bool) {
	for table, m := range members {
		if m.isRemoval() {
			found = true
			delete(l.counts, m.Topic.Name)
			delete(l.delta.Partitions, m.Topic.Name)
			delete(l.schemas.values, table)
			delete(l.schemas.changed, table)
		}
	}
	return found
}

// mustWriteState reports whether a state record is certainly due. Records then need not encode a large delta.
func (l *Log) mustWriteState() bool {
	return l.stateOffset == StateInSameTxn || len(l.delta.Members) > maxDeltaMembers ||
		l.sentBindings != l.bindings || l.stateChanged
}

// stateDue reports whether the current transaction must write a state record instead of the encoded delta.
func (l *Log) stateDue() bool {
	if l.deltaBytes > maxDeltaBytes {
		return true
	}
	entries, carried := len(l.delta.Partitions)+len(l.delta.Tables)+len(l.delta.Trees)+len(l.delta.Members),
		l.carried+l.deltaBytes
	due := entries > l.maxDelta || l.age >= l.maxAge || carried > l.maxCarried
	return due && carried >= l.stateBytes
}

// Committed must be called after the result of Records was committed. stateOffset is the offset of the state
// record. It is ignored if there was none.
func (l *Log) Committed(stateOffset int64) {
	l.last, l.bindings = l.pending, l.sentBindings
	l.tables.commit(l.sentState)
	l.trees.commit(l.sentState)
	l.members.commit(l.sentState)
	l.schemas.commit(l.sentState)
	if !l.sentState {
		if l.deltaBytes > 0 {
			l.age++
			l.carried += l.deltaBytes
		}
		return
	}
	// Counts that were set during the transaction are not in the state record, so they stay in the delta.
	for topic, n := range l.sentDelta {
		if l.delta.Partitions[topic] == n {
			delete(l.delta.Partitions, topic)
		}
	}
	l.stateOffset, l.stateBytes, l.age, l.carried = stateOffset, len(l.state), 0, 0
	l.sentState, l.sentDelta, l.state, l.stateChanged = false, nil, nil, false
	l.isDeltaEncoded = false
}
