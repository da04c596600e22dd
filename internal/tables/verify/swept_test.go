package verify

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
)

// On an idle stream a read and its sweep have one position, and offsets do not order two partitions.
func TestASweepRemovesAKeyOnlyFromItsPartition(t *testing.T) {
	b := newBed(t, 1<<20, onlyLook())
	position := kgo.RecordHeader{Key: headerPosition, Value: checkpoint.AppendSnapshotHeader(nil, 10)}
	for _, key := range []string{"respelled", "gone"} {
		b.record("10-snapshot", key, value("r", `{"v":1}`, 0))
		b.record("10-snapshot", key, "", kgo.RecordHeader{Key: headerRepair, Value: []byte("key")})
	}
	respelled := &kgo.Record{
		Partition: 1, Key: []byte("respelled"), Value: []byte(value("r", `{"v":2}`, 0)), Headers: []kgo.RecordHeader{position},
	}
	b.s.begin[1] = 1
	if err := b.s.add(respelled); err != nil {
		t.Fatal(err)
	}
	b.row("respelled", `{"v":2}`)
	b.want()
}
