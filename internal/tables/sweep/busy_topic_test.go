package sweep

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// busyTopic is a topic to which the stream writes new rows.
type busyTopic struct {
	routed  router.Topic
	records []*kgo.Record
}

func (b *busyTopic) Lookup(string) *router.Topic { return &b.routed }

func (b *busyTopic) List(context.Context, ...string) (start, end map[string]fold.Offsets, _ error) {
	return nil, map[string]fold.Offsets{b.routed.Name: {0: int64(len(b.records))}}, nil
}

func (b *busyTopic) Read(_ context.Context, _ string, start, end fold.Offsets, handle func(*kgo.Record) error) error {
	for _, r := range b.records[start[0]:end[0]] {
		if err := handle(r); err != nil {
			return err
		}
	}
	return nil
}

// insert adds n rows to the topic, and returns the batch that has them.
func (b *busyTopic) insert(t *testing.T, n int) *router.Batch {
	t.Helper()
	o := testFormat().Router
	o.Tables = func(string, string) bool { return true }
	o.TableTopic = func(string, string) string { return b.routed.Name }
	r, err := router.NewRouter(o, b)
	if err == nil {
		err = r.Guard()
	}
	if err != nil {
		t.Fatal(err)
	}
	batch := router.NewBatch(router.Limits{Bytes: 1 << 30, Records: 1 << 30})
	rel := &replication.Relation{
		OID: 1, Schema: "s", Name: "a", Identity: replication.IdentityDefault,
		Columns: []replication.Column{{Name: "id", TypeOID: 23, TypeMod: -1, Identity: true}},
	}
	for range n {
		offset := len(b.records)
		id := strconv.Itoa(offset)
		c := replication.Change{
			Op: replication.OpCreate, Txn: &replication.Transaction{CommitLSN: 1}, Relation: rel,
			New: []replication.Value{{Kind: replication.ValueText, Text: []byte(id)}},
		}
		if err := r.Route(&c, batch); err != nil {
			t.Fatal(err)
		}
		b.records = append(b.records, record(int64(offset), `{"id":`+id+`}`, envelope("c", ours)))
	}
	batch.Advance(checkpoint.Position{LSN: 1}, true)
	return batch
}

func TestASweepEndsAlthoughTheStreamIsFasterThanTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, writesPerSecond, records, maxJobs = 256, 300, 2048, 8
		from, b := &busyTopic{routed: router.Topic{Name: "p.s.a", Partitions: 1, MaxMessageBytes: 1 << 20}}, newBench(t)
		b.o.Topics, b.o.Rate, b.o.Limits.Touched = from, &fold.Rate{}, records/2
		b.o.Rate.Set(rate)
		from.insert(t, records)
		table := testTable()
		table.Topic = from.routed.Name
		b.Delete(table, Found{Records: fold.Places{}.Add(0, 0), Read: fold.Offsets{0: records}, ByProducer: true})

		began, deletes := time.Now(), 0
		b.Dispatch()
		for jobs := 0; !b.Idle(); jobs++ {
			if jobs == maxJobs {
				t.Fatalf("the sweep has not ended after %s, and has sent %d deletes", time.Since(began), deletes)
			}
			job, jobBegan := b.jobs[0], time.Now()
			b.jobs = b.jobs[1:]
			done := job(t.Context())
			b.Sending(from.insert(t, int(time.Since(jobBegan).Seconds()*writesPerSecond)), checkpoint.Position{LSN: 1})
			done()
			b.Delivered()
			if _, err := b.Next(&router.Batch{}, func(Table, *replication.Repair) error { deletes++; return nil }); err != nil {
				t.Fatal(err)
			}
		}
		// A Rate saves up one second.
		if took, least := time.Since(began), (records/rate-1)*time.Second; deletes != 1 || took < least {
			t.Errorf("%d deletes after %s; want one, after at least %s", deletes, took, least)
		}
	})
}
