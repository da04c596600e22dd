package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestALeftoverIsEndedOnlyByEvidence(t *testing.T) {
	open := func(slot, visible answer) evidence {
		return evidence{owner: ownerCurrent, last: undecided, inCheckpoint: true, slotConfirmed: slot, visible: visible}
	}
	for _, tt := range []struct {
		name string
		e    evidence
		want outcome
	}{
		{"unread, after a commit", evidence{owner: ownerUnknown, last: committed}, committed},
		{"unread, after an abort", evidence{owner: ownerUnknown, last: aborted}, aborted},
		{"unread, outcome erased", evidence{owner: ownerUnknown, last: undecided}, undecided},
		{"unread, new producer id", evidence{owner: ownerUnknown, last: committed, idChanged: true}, undecided},
		{"first transaction of a new id", evidence{owner: ownerCurrent, last: aborted, idChanged: true}, aborted},
		{"no checkpoint lists it", evidence{owner: ownerUnknown, last: committed, neverCommitted: true}, aborted},
		{"covered, before a later abort", evidence{owner: ownerCurrent, last: aborted, place: placeCovered}, committed},
		{"past the checkpoint", evidence{owner: ownerCurrent, last: committed, place: placePast}, aborted},
		{"joined already", evidence{owner: ownerCurrent, last: aborted, place: placeMixed}, undecided},
		{"former id, covered", evidence{owner: ownerFormer, last: undecided, place: placeCovered}, committed},
		{"former id, no place", evidence{owner: ownerFormer, last: committed, place: placeUnknown}, undecided},
		{"former id, still running", evidence{owner: ownerFormer, place: placePast, mayBeRunning: true}, undecided},
		{"checkpoint, commit", evidence{owner: ownerCurrent, last: committed, inCheckpoint: true, place: placePast}, committed},
		{"checkpoint, abort", evidence{owner: ownerCurrent, last: aborted, inCheckpoint: true}, aborted},
		{"checkpoint, committed just before the fence", evidence{last: aborted, inCheckpoint: true, visible: yes}, committed},
		{"checkpoint, confirmed", open(yes, no), committed},
		{"checkpoint, records visible", open(no, yes), committed},
		{"checkpoint, seen by nobody", open(no, no), aborted},
		{"checkpoint, topics unread", open(no, notKnown), undecided},
		{"checkpoint, no slot", open(notKnown, no), undecided},
	} {
		if got := decide(tt.e); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestTheCoordinatorShowsTheLastOutcome(t *testing.T) {
	for state, want := range map[string][6]outcome{ // by purpose: unknown, delivery, commit, abort, the earlier two
		"Empty":             {undecided, aborted, committed, aborted, undecided, undecided},
		stateOngoing:        {undecided, undecided, committed, aborted, undecided, undecided},
		stateCompleteCommit: {committed, committed, committed, aborted, undecided, undecided},
		stateCompleteAbort:  {undecided, aborted, committed, aborted, undecided, undecided},
	} {
		for p := range want {
			if got := lastOutcome(state, purpose(p)); got != want[p] {
				t.Errorf("%s, purpose %d: %s, want %s", state, p, got, want[p])
			}
		}
	}
}

func TestEveryTimeoutCanShowEveryPurpose(t *testing.T) {
	for _, from := range []time.Duration{time.Second, 24 * 24 * time.Hour} {
		for limit := from; limit < from+2*time.Second; limit += time.Millisecond {
			for p := range forFirstDelivery {
				ms := p.timeout(limit)
				less := limit.Milliseconds() - int64(ms)
				if purposeOf(ms) != p || less < 0 || less >= 1000 {
					t.Fatalf("purpose %d with limit %s has %d ms", p, limit, ms)
				}
			}
		}
	}
}

func TestOpenRecordsAreComparedWithTheCheckpoint(t *testing.T) {
	h := history{cp: checkpoint.Checkpoint{Producers: []int64{6, 7, 3}}}
	b := boundary{writer: producerEpoch{7, 5}, position: checkpoint.Position{LSN: 0x200, CommitLSN: 0x100}}
	record := func(epoch int16, commit checkpoint.LSN, snapshot bool) *kgo.Record {
		position := checkpoint.AppendHeader(nil, commit, 0)
		if snapshot {
			position = checkpoint.AppendSnapshotHeader(nil, commit)
		}
		return &kgo.Record{ProducerEpoch: epoch, Headers: []kgo.RecordHeader{{Key: "position", Value: position}}}
	}
	for _, tt := range []struct {
		name      string
		open      producerEpoch
		first     *kgo.Record
		endsEpoch bool
		want      place
	}{
		{"later epoch", producerEpoch{7, 6}, nil, false, placePast},
		{"later id", producerEpoch{8, 0}, nil, false, placePast},
		{"id of a later checkpoint", producerEpoch{3, 0}, nil, false, placePast},
		{"earlier epoch", producerEpoch{7, 4}, record(4, 0x100, true), false, placeCovered},
		{"earlier id", producerEpoch{6, 9}, record(9, 0x100, false), false, placeCovered},
		{"earlier epoch, not sent again yet", producerEpoch{7, 4}, record(4, 0x300, false), true, placePast},
		{"two epochs", producerEpoch{7, 6}, record(5, 0x100, false), true, placeMixed},
		{"the checkpoint's transaction", producerEpoch{7, 5}, nil, true, placeCovered},
		{"version 1, delivered", producerEpoch{7, 5}, record(5, 0x100, false), false, placeCovered},
		{"version 1, next batch", producerEpoch{7, 5}, record(5, 0x300, false), false, placePast},
		{"version 1, at the position", producerEpoch{7, 5}, record(5, 0x200, false), false, placeUnknown},
		{"version 1, snapshot row", producerEpoch{7, 5}, record(5, 0x100, true), false, placeUnknown},
	} {
		b.endsEpoch = tt.endsEpoch
		if got := h.place(b, tt.open, tt.first); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}
