package kafka

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/checkpoint"
)

// attempt is a transaction that has written its position record, as the checkpoint topic shows it.
type attempt struct {
	stamp
	// checkpoints are its records in that topic, ending in the position. Of a committed attempt, only that is read.
	checkpoints []*kgo.Record
	committed   bool
	ownEpoch    bool // no other transaction has its epoch
	unmoved     bool // its position record is the last committed one, or a copy of that
}

func (a attempt) position() *kgo.Record { return a.checkpoints[len(a.checkpoints)-1] }

// checkpointTail is the checkpoint topic from the last committed position record on.
type checkpointTail struct {
	loaded *kgo.Record // that record; nil if there is none
	marker *kgo.Record // its commit marker
	// attempts are the last delivery and the attempts to complete it. Whoever began that delivery had found all earlier
	// ones whole.
	attempts     []attempt
	open         map[int64][]*kgo.Record // by producer id
	hasAbort     bool
	coordinators map[int32]bool // the coordinator epochs of the markers
}

func (t *checkpointTail) add(r *kgo.Record) {
	if !r.Attrs.IsTransactional() {
		return
	}
	if !r.Attrs.IsControl() {
		t.open[r.ProducerID] = append(t.open[r.ProducerID], r)
		return
	}
	var marker kmsg.EndTxnMarker
	if marker.ReadFrom(r.Value) == nil { // without an epoch, only the leader shows an election
		t.coordinators[marker.CoordinatorEpoch] = true
	}
	a := attempt{checkpoints: t.open[r.ProducerID], committed: !isAbort(r.Key)}
	delete(t.open, r.ProducerID)
	t.hasAbort = t.hasAbort || !a.committed
	if len(a.checkpoints) == 0 || string(a.position().Key) != checkpoint.KeyPosition {
		return
	}
	if a.committed {
		t.marker, a.ownEpoch = r, r.ProducerEpoch == a.position().ProducerEpoch+1
	} else { // nothing follows an abort in its epoch
		a.ownEpoch = t.loaded == nil || epochOf(t.loaded) != epochOf(a.position())
	}
	a.unmoved = t.loaded != nil && bytes.Equal(t.loaded.Value, a.position().Value)
	var stamped bool
	if a.stamp, stamped = stampOf(a.position()); !stamped || !a.completes {
		t.attempts = nil
	}
	if stamped && a.records > 0 {
		t.attempts = append(t.attempts, a)
	}
}

// suspectAttempts returns the transactions that may be split, newest first. elected means that the coordinator or the
// checkpoint's leader has changed since then.
func (l *leftovers) suspectAttempts(ctx context.Context) (attempts []attempt, elected bool, err error) {
	t := checkpointTail{loaded: l.start.store.loaded, open: map[int64][]*kgo.Record{}, coordinators: map[int32]bool{}}
	sp, err := l.start.store.committedSpan(ctx)
	if err != nil {
		return nil, false, err
	}
	if t.loaded != nil {
		sp.start = t.loaded.Offset
	}
	err = l.start.store.scan(ctx, sp.start, sp.end, readUncommitted, true, func(r *kgo.Record) (bool, error) {
		t.add(r)
		return true, nil
	})
	if err != nil || len(t.attempts) == 0 {
		return nil, false, err
	}
	first, last := t.attempts[0], t.attempts[len(t.attempts)-1]
	// A marker with a later epoch has only repeated the commit, in this partition.
	if l.start.last == committed && last.committed && t.marker.ProducerEpoch-last.position().ProducerEpoch <= 1 {
		return nil, false, nil
	}
	leader := l.leaders.known[topicPartition{l.o.CheckpointTopic, 0}]
	elected = len(t.coordinators) > 1 || leader.epoch > first.position().LeaderEpoch
	if !t.hasAbort && !elected { // Kafka drops a marker only while its partition has no leader
		return nil, false, nil
	}
	slices.Reverse(t.attempts)
	return t.attempts, elected, nil
}

// contents is what an attempt's checkpoint says.
type contents struct {
	at       checkpoint.Position
	topics   map[string]int32 // with their partition counts
	replay   bool
	hasState bool // false if compaction has removed its aborted state record
}

// decode takes the topics that the last committed checkpoint lists.
func (a attempt) decode(listed map[string]int32) (contents, error) {
	cp, stateAt, delta, err := checkpoint.DecodePosition(a.position().Value)
	if err != nil {
		return contents{}, fmt.Errorf("offset %d of the checkpoint topic: %w", a.position().Offset, err)
	}
	c := contents{
		at: cp.Position, topics: map[string]int32{}, replay: cp.Replay != nil,
		hasState: a.unmoved || stateAt != checkpoint.StateInSameTxn,
	}
	for _, r := range a.checkpoints {
		if string(r.Key) != checkpoint.KeyState {
			continue
		}
		if err := checkpoint.DecodeState(r.Value, &cp); err != nil {
			return contents{}, fmt.Errorf("offset %d of the checkpoint topic: %w", r.Offset, err)
		}
		c.hasState = true
	}
	maps.Copy(c.topics, listed)
	maps.Copy(c.topics, cp.Partitions)
	maps.Copy(c.topics, delta.Partitions)
	return c, nil
}
