package router

import (
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// update appends one record. If the key changes, it appends a delete, a tombstone and a create instead. A consumer
// that folds by key then ends up with one row.
func (r *Router) update(p *tablePlan, c *replication.Change, b *Batch) error {
	if err := p.checkReplicaIdentity(); err != nil {
		return err
	}
	if !p.keyChanged(c) {
		// Keep the old row even if it only repeats the key. That happens if the key is TOASTed, or if source.keys
		// names part of the replica identity.
		return r.row(p, c, b, rowRecord{op: c.Op, before: c.Old, beforeIsKey: c.OldIsKey, after: c.New, key: c.New})
	}
	var moved otherKey
	var err error
	if r.o.Debezium != nil {
		if moved, err = p.putOtherKey(b, headerNewKey, c.New, c.Old); err != nil {
			return err
		}
	}
	if err := r.delete(p, c, b, moved); err != nil {
		return err
	}
	old := otherKey{header: headerPreviousKey, key: b.records[len(b.records)-1].key}
	if r.o.Debezium != nil {
		if old, err = p.putOtherKey(b, headerOldKey, c.Old, nil); err != nil {
			return err
		}
	}
	return r.row(p, c, b, rowRecord{op: replication.OpCreate, after: c.New, key: c.New, other: old})
}

// putOtherKey appends Debezium's header for a key change. It is JSON even if the key is not. It has only the columns,
// because Debezium sets it before a router adds the source to the key.
func (p *tablePlan) putOtherKey(b *Batch, header string, row, old replication.Tuple) (_ otherKey, err error) {
	at, source := len(b.arena), p.keySource
	p.keySource = nil
	b.arena, err = p.appendKey(b.arena, row, old)
	p.keySource = source
	return otherKey{header: header, key: p.keyPayload(b.spanFrom(at))}, err
}

// delete appends the delete and its tombstone. For a key change, moved is the new key.
func (r *Router) delete(p *tablePlan, c *replication.Change, b *Batch, moved otherKey) error {
	if err := p.checkReplicaIdentity(); err != nil {
		return err
	}
	var key span
	w := rowRecord{op: replication.OpDelete, before: c.Old, beforeIsKey: c.OldIsKey, key: c.Old, other: moved}
	onlyTombstone := r.o.Unwrapped && !r.o.DeletedField && p.key != nil
	if onlyTombstone {
		var err error
		if key, err = r.putKey(p, b, c.Old, nil); err != nil {
			return err
		}
	} else {
		if err := r.row(p, c, b, w); err != nil {
			return err
		}
		if !r.o.Tombstones {
			return nil
		}
		key = b.records[len(b.records)-1].key
	}
	where := placeByKey
	if p.key == nil {
		if r.o.Debezium == nil || r.o.Unwrapped || p.topic.Compacted {
			return nil // a tombstone without a key is meaningless
		}
		where = placeFirst // meaningless, but Debezium sends it
	}
	r.stamp(p, c, b)
	tombstone := Record{topic: p.topic, key: key, value: nullSpan, headers: r.rowHeaders(p, c, b, moved), where: where}
	if r.added != nil { // as in Debezium, a tombstone that follows a value gets only op
		tombstone.headers.n += r.added.appendHeaders(b, p, c, replication.OpDelete, !onlyTombstone)
	}
	return r.addRow(p, c, b, &tombstone, &w)
}

// truncate appends a record for every partition, so that it is ordered with each partition's changes. See Truncates,
// Options.MayTruncate and Encoding.Connect for the exceptions.
func (r *Router) truncate(p *tablePlan, c *replication.Change, b *Batch) (err error) {
	where, send := placeEvery, true
	if d := r.o.Debezium; d != nil && d.Truncates != TruncatesPerPartition {
		where, send = placeFirst, d.Truncates == TruncatesOrdered && p.topic.Ordered()
	}
	unreadable := r.wire.Connect && r.truncateNeedsSubject(p, p.topic)
	if send = send && !unreadable; send {
		if send, err = r.o.MayTruncate(p.topicName, p.rel.Schema, p.rel.Name, p.key != nil); err != nil {
			return err
		}
	}
	if r.OnTruncate != nil {
		r.OnTruncate(c, send)
	}
	if !send {
		b.tally(p.topicName, outcomeExcluded)
		return nil
	}
	r.stamp(p, c, b)
	key, subjectTopic := nullSpan, r.fixedSubjectTopic(p)
	if p.topic.Compacted {
		at := len(b.arena)
		b.arena = r.appendTruncateKey(b.arena, p)
		if key, err = r.wire.convertFixed(b, at, subjectTopic, keySide, truncateKeyType); err != nil {
			return err
		}
	}
	at := len(b.arena)
	b.arena = r.shape.appendTruncate(b.arena, p, c)
	var value span
	if r.o.Unwrapped && !p.truncateIsRow {
		value, err = r.wire.convertFixed(b, at, subjectTopic, valueSide, truncateType)
	} else {
		value, err = r.convertValue(p, b, at, &rowRecord{})
	}
	if err != nil {
		return err
	}
	headers := r.rowHeaders(p, c, b, otherKey{})
	if r.added != nil {
		headers.n += r.added.appendHeaders(b, p, c, c.Op, false)
	}
	return r.add(b, Record{topic: p.topic, key: key, value: value, headers: headers, where: where}, p.topicName)
}

// checkReplicaIdentity returns a refusal if updates and deletes do not include the old key.
func (p *tablePlan) checkReplicaIdentity() error {
	if !p.keyBeyondIdentity {
		return nil
	}
	return advise.With(advise.WithChange(&checkpoint.Refusal{
		What: fmt.Sprintf("source.keys names columns of %s that are not in its replica identity, "+
			"so updates and deletes do not include the old key", p.label),
		Risk: "rows whose key changes would stay in the topic forever",
	}, checkpoint.ServerChange{Effect: advise.SetsFull}),
		fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY FULL", quoting.SQLName(p.rel.Schema, p.rel.Name)),
		"or use columns of its replica identity")
}

// keyChanged reports whether an update moves the row to another key.
func (p *tablePlan) keyChanged(c *replication.Change) bool {
	if len(c.Old) == 0 {
		return false // PostgreSQL sends the old row when its identity changes
	}
	for _, i := range p.key {
		o, n := &c.Old[i], &c.New[i]
		if n.Kind == replication.ValueUnchanged || o.Kind == replication.ValueUnchanged {
			continue // the old value is unknown if the partition has a different replica identity
		}
		if o.Kind != n.Kind || string(o.Text) != string(n.Text) {
			return true
		}
	}
	return false
}

// Headers for a key change. Plain records use only previous-key: the new key's record carries the old key verbatim.
const (
	headerPreviousKey = "previous-key"
	headerNewKey      = "__debezium.newkey"
	headerOldKey      = "__debezium.oldkey"
)
