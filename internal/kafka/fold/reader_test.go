package fold

import (
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A killed connector leaves aborted records, which must not count as doubled, however the
// broker cuts its answers.
func TestAbortedRecordsAreNotRead(t *testing.T) {
	kafka := harness.Kafka(t)
	topic := kafka.Unique()
	kafka.CreateTopic(t, topic, 1)
	client := kafka.Client(t, kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic))
	for i := range 20 {
		if err := client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := client.ProduceSync(t.Context(), kgo.StringRecord(strings.Repeat("x", 1000))).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		if err := client.EndTransaction(t.Context(), kgo.TransactionEndTry(i%4 == 0)); err != nil {
			t.Fatal(err)
		}
	}
	plain := kafka.Client(t)
	for _, size := range []int32{500, 3000, 10_000, 1 << 20} {
		reader := &Reader{cl: plain, bytes: size}
		start, end, err := reader.List(t.Context(), topic)
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		if err := reader.Read(t.Context(), topic, start[topic], end[topic], func(*kgo.Record) error { n++; return nil }); err != nil || n != 10 {
			t.Errorf("with answers of %d bytes: %d records, %v; want the 10 that were committed", size, n, err)
		}
	}
}
