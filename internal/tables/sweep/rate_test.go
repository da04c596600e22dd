package sweep

import (
	"context"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// countedTopic counts the records that are read from it.
type countedTopic struct {
	topic
	read int64
}

func (c *countedTopic) Read(
	ctx context.Context, name string, start, end fold.Offsets, handle func(*kgo.Record) error,
) error {
	return c.topic.Read(ctx, name, start, end, func(r *kgo.Record) error {
		c.read++
		return handle(r)
	})
}

// The Progress applies snapshot.max-rate to each record that it counts.
func TestEachReadOfAnAuditsFoldCountsAgainstTheRate(t *testing.T) {
	f := testFormat()
	f.Router.Unwrapped = true
	k := newKeys(newSource(f, testTable(), false), checkpoint.Repair{Offsets: []int64{2}}, t.TempDir(), 1<<20)
	k.authority.Asked, k.only = true, fold.Places{}.Add(0, 0)
	from := &countedTopic{}
	for i, producer := range []int64{5, 9} { // a copy, and its original
		r := record(int64(i), strconv.Itoa(i), `{"id":1}`, "position", "1")
		r.ProducerID, r.Attrs = producer, kgo.NewRecordAttrs(kgo.RecordAttrsOpts{Transactional: true})
		from.topic = append(from.topic, r)
	}
	if err := k.catchUp(t.Context(), from, func() checkpoint.LSN { return 0 }); err != nil {
		t.Fatal(err)
	}
	if counted := k.progress.Done.Load(); from.read != 6 || counted != from.read {
		t.Errorf("%d records are read, and %d counted; want three reads of two", from.read, counted)
	}
}
