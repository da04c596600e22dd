package resend

import (
	"hash/maphash"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// The absent event has the key k, and was committed at LSN 5, two hours ago.
func TestOnlyRetentionOrCompactionExcusesAnAbsentEvent(t *testing.T) {
	seed, now := maphash.MakeSeed(), time.Now()
	event := entry{
		ID: checkpoint.ChangeID{CommitLSN: 5}, Key: maphash.Bytes(seed, []byte("k")),
		Committed: now.Add(-2 * time.Hour).UnixMicro(),
	}
	at := func(commit checkpoint.LSN) string { return checkpoint.ChangeID{CommitLSN: commit}.String() }
	for name, c := range map[string]struct {
		start     int64
		retention time.Duration
		compacted bool
		records   map[string]checkpoint.LSN // the events of the WAL that it has: at most one, by key
		other     time.Duration             // the age of its first record, or 0
		position  string                    // of that record
		want      bool
	}{
		"a mirror lags":                   {start: 3, retention: time.Hour, records: map[string]checkpoint.LSN{"k": 4}},
		"it ends before the WAL":          {start: 3, retention: time.Hour, other: 3 * time.Hour},
		"a shard has written the first":   {start: 3, compacted: true, other: time.Hour},
		"only a shard's have not expired": {start: 3, retention: time.Hour, other: time.Minute, want: true},
		"a new topic has later events":    {records: map[string]checkpoint.LSN{"k": 6}},
		"the partition is cut":            {start: 3, records: map[string]checkpoint.LSN{"k": 6}, want: true},
		"an older record remains":         {start: 3, records: map[string]checkpoint.LSN{"k": 6}, other: 3 * time.Hour},
		"an earlier event remains": {
			start: 3, records: map[string]checkpoint.LSN{"k": 6}, other: time.Hour, position: at(4),
		},
		"the connector's clock is behind": {
			start: 3, records: map[string]checkpoint.LSN{"k": 6}, other: 3 * time.Hour, position: at(6), want: true,
		},
		"it expired before the mirroring": {retention: time.Hour, records: map[string]checkpoint.LSN{"k": 6}, want: true},
		"an empty cluster":                {retention: time.Hour},
		"all have expired":                {start: 3, retention: time.Hour, want: true},
		"only older ones have expired":    {start: 3, retention: 3 * time.Hour},
		"its key has a later record":      {compacted: true, records: map[string]checkpoint.LSN{"k": 6}, want: true},
		"its key has an earlier record":   {compacted: true, records: map[string]checkpoint.LSN{"k": 4}},
		"another key has a later record":  {compacted: true, records: map[string]checkpoint.LSN{"other": 6}},
	} {
		topic := newTopic("t")
		topic.start, topic.retention = fold.Offsets{0: c.start}, c.retention
		if c.other > 0 {
			headers := []kgo.RecordHeader{{Key: "position", Value: []byte(c.position)}}
			topic.addRecord(&kgo.Record{Key: []byte("k"), Timestamp: now.Add(-c.other), Headers: headers})
		}
		if c.compacted {
			topic.latest = map[uint64]checkpoint.ChangeID{}
		}
		for key, commit := range c.records {
			topic.addFound(entry{ID: checkpoint.ChangeID{CommitLSN: commit}, Key: maphash.String(seed, key)})
		}
		if got := topic.hasRemoved(event, now); got != c.want {
			t.Errorf("%s: removed is %t, want %t", name, got, c.want)
		}
	}
}

// The topic has two partitions. The absent event belongs to the second one, and to the first before that was added.
func TestAnEventMayHaveExpiredInAFormerPartitionOfItsKey(t *testing.T) {
	now := time.Now()
	at := func(commit checkpoint.LSN) entry {
		return entry{ID: checkpoint.ChangeID{CommitLSN: commit}, Hash: 1, Partition: 1, Committed: now.Add(-time.Hour).UnixMicro()}
	}
	for name, c := range map[string]struct {
		start  int64          // of the first partition
		second checkpoint.LSN // the first record of the second partition
		want   bool
	}{
		"the first partition is cut":         {start: 3, second: 7, want: true},
		"nothing is cut":                     {second: 7},
		"the second partition was there too": {start: 3, second: 4},
	} {
		topic := newTopic("t")
		topic.start, topic.end = fold.Offsets{0: c.start}, fold.Offsets{0: 9, 1: 9}
		for partition, commit := range []checkpoint.LSN{6, c.second} {
			headers := []kgo.RecordHeader{{Key: "position", Value: []byte(at(commit).ID.String())}}
			topic.addRecord(&kgo.Record{Partition: int32(partition), Timestamp: now, Headers: headers})
		}
		topic.addFound(at(6))
		if got := topic.hasRemoved(at(5), now); got != c.want {
			t.Errorf("%s: removed is %t, want %t", name, got, c.want)
		}
	}
}
