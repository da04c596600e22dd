package verify

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Row is a row that the caller of a Probe has read.
type Row struct {
	Tuple  replication.Tuple
	Passed bool // the result of the SQL condition that it was read with
}

// RowCheck is a last pass over one key or event.
type RowCheck struct {
	c         *tablePass
	neighbors bool
}

// Check begins a pass. read must take a new MVCC snapshot, and evaluate test for each row unless it is empty.
func (p *Probe) Check(
	ctx context.Context, t snapshot.Table, rel *replication.Relation, read func(test string) (snapshot.MVCC, error),
) (_ *RowCheck, err error) {
	c := &tablePass{run: p.v, table: t, pass: pass{seed: maphash.MakeSeed(), final: true}}
	_ = c.snapshotDone(p.Checkpoint) // it notes when the snapshot began; Reading reports an unfinished one
	if err := c.prepareRead(ctx, p.Checkpoint); err != nil {
		return nil, err
	}
	chunk := &snapshot.Chunk{Shape: snapshot.Shape{Relation: rel}}
	if chunk.Snapshot, err = read(c.rowTest()); err != nil {
		return nil, err
	}
	if chunk.LSN, err = c.Members.WALEnd(ctx); err != nil {
		return nil, err
	}
	if err := c.open(ctx, chunk); err != nil {
		return nil, err
	}
	c.owner, c.noTopic = c.newOwner(p.Checkpoint), nil // the topic may be created before the comparison
	r := &RowCheck{c: c}
	if !t.Outbox {
		r.neighbors, err = c.hasNeighbors(p.Checkpoint)
	}
	return r, err
}

// Reading returns why a read of the table may still send the row, or "". Call it after Probe.Await.
// The connector gets up to Options.Timeout to notice a change of the catalog.
func (r *RowCheck) Reading(ctx context.Context) (string, error) {
	if why, err := r.reading(ctx); err != nil || why == "" {
		return "", err
	}
	if err := r.c.waitForRead(ctx); err != nil {
		return "", err
	}
	return r.reading(ctx)
}

func (r *RowCheck) reading(ctx context.Context) (string, error) {
	cp, err := r.c.checkpoint(ctx)
	if err != nil {
		return "", err
	}
	if refusal, unfinished := errors.AsType[*checkpoint.Refusal](r.c.snapshotDone(cp)); unfinished {
		return refusal.What, nil
	}
	if pending, err := r.c.readPending(ctx, cp); err != nil || !pending {
		return "", err
	}
	return r.c.table.String() + " is new or has changed, and the connector has yet to read it", nil
}

// HadSnapshot reports whether a snapshot has read the table.
func (r *RowCheck) HadSnapshot() bool { return !r.c.noSnapshot }

// Owns reports whether a decoded record may be the table's, and not that of another table in the same topic.
func (r *RowCheck) Owns(record *kgo.Record) bool {
	if whose, marked := r.c.owner.ByHeader(record); marked || !r.neighbors {
		return whose == fold.Own || !marked
	}
	e, ok := r.c.format().Parse(record.Value)
	return !ok || !r.c.owner.OtherTable(&e)
}

// Parse reads the value of a table's record.
func (f Format) Parse(value []byte) (e fold.Envelope, ok bool) {
	if f.Bare {
		return fold.ParseBare(value, f.Schemas)
	}
	return fold.ParseEnvelope(value, f.Schemas)
}

// Verdict is how a row relates to the records that were found for it.
type Verdict uint8

// The verdicts.
const (
	Unsettled  Verdict = iota // the key was written or read again during the comparison
	Equal                     // also if there is neither a row nor a record that keeps it alive
	EqualSoFar                // some large values are in none of the records
	Trimmed                   // Equal, except for values that were too large, or do not fit the schema
	Missing
	Extra // the row is gone, but its last record is no delete
	Differing
	Skipped     // source.skip explains the difference
	LeftOut     // snapshot.rows explains the lack of a record
	Kept        // Extra, but the file or an operator allows that
	MaybeKept   // Extra, unless a skipped truncate or another writer explains it
	MayBeGone   // retention may have removed the records
	MayBeOlder  // the outbox row may have been published before the connector began
	MayBeMerged // compaction may have removed the event
)

// Compare judges the rows of a key by its records, which include the truncates. Those of a partition must be in order.
// whole means that the topic has no other record of the key. columns lists the ones that are Differing.
func (r *RowCheck) Compare(
	ctx context.Context, key []byte, rows []Row, records []*kgo.Record, whole bool,
) (_ Verdict, columns []string, err error) {
	c, k := r.c, &r.c.comparison
	c.rows, c.records = fold.NewSpill(c.o.TempDir, c.o.Memory/8, 0), fold.NewSpill(c.o.TempDir, c.o.Memory/8, 0)
	defer func() { err = errors.Join(err, c.close()) }()
	c.report, c.only = TableReport{}, newKeySet(1)
	c.only.add(c.hash(key), true)
	k.only, k.accepted, k.kept = c.only, horizon{}, horizon{}
	for _, row := range rows {
		c.recent = c.floor.XID != 0 && row.Passed
		if err := c.row(ctx, row.Tuple, c.firstRows != "" && !row.Passed); err != nil {
			return Unsettled, nil, err
		}
	}
	cp, err := c.checkpoint(ctx)
	if err != nil {
		return Unsettled, nil, err
	}
	live := c.Topics
	c.Topics = foundRecords{live, records}
	err = c.spillRecords(ctx, cp, c.lsn)
	c.Topics = live
	if errors.Is(err, errRetry) {
		return Unsettled, nil, nil
	} else if err != nil {
		return Unsettled, nil, err
	}
	k.retention.hides = k.retention.hides || !whole
	if err := c.compare(); err != nil {
		return Unsettled, nil, err
	}
	for _, d := range c.report.Found {
		columns = append(columns, d.Columns...)
	}
	return c.report.verdict(), columns, nil
}

// verdict sums up the report about one key.
func (t *TableReport) verdict() Verdict {
	switch {
	case t.uncertain > 0:
		return Unsettled
	case t.Missing > 0:
		return Missing
	case t.Extra > 0:
		return Extra
	case t.Differing > 0:
		return Differing
	case t.skipped > 0:
		return Skipped
	case t.leftOut > 0:
		return LeftOut
	case t.Kept > 0:
		return Kept
	case t.truncatable+t.unsure > 0:
		return MaybeKept
	case t.unknown > 0 && t.Compared > 0:
		return EqualSoFar
	case t.unknown > 0:
		return MayBeGone
	case t.trimmed+t.unfit > 0:
		return Trimmed
	}
	return Equal
}

// foundRecords is a topic that has only some of its records.
type foundRecords struct {
	sweep.Topics
	records []*kgo.Record
}

// Read implements sweep.Topics.
func (f foundRecords) Read(_ context.Context, _ string, _, _ fold.Offsets, handle func(*kgo.Record) error) error {
	for _, r := range f.records {
		if err := handle(r); err != nil {
			return err
		}
	}
	return nil
}

// SameEvent reports whether a decoded record has the key and the value of an event.
func (r *RowCheck) SameEvent(e router.Event, record *kgo.Record) bool {
	spell := r.c.events.appendSpelled
	return bytes.Equal(spell(nil, e.Key, e.Value), spell(nil, record.Key, record.Value))
}

// WithoutEvent judges an outbox row whose topic has no event for it. Call it after the topic was read, because
// retention may have moved on.
func (r *RowCheck) WithoutEvent(ctx context.Context, topic string, row Row) (Verdict, error) {
	c := r.c
	beforeGap := c.firstRows != "" && !row.Passed
	if c.origin(row.Tuple, beforeGap) != rowRequired {
		return MayBeOlder, nil
	}
	need, err := c.need(ctx, topic, row.Tuple, beforeGap)
	switch {
	case err == nil && need == rowRequired:
		return Missing, nil
	case c.events.expiry.topics[topic].wasCompacted:
		return MayBeMerged, err
	}
	return MayBeGone, err
}
