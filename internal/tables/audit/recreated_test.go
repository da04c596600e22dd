package audit

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

const extraKey = `{"id":1}`

// topicBed is a bed whose topic has one record, with extraKey. If the topic's ID changes, that record stands for the
// row's return in a new topic.
type topicBed struct {
	*bed
	id        string
	idErr     error
	producer  int64 // of the record; the connector has 0
	onCompare func()
	pending   []sweep.Job
	deleted   int
}

func newTopicBed(t *testing.T) *topicBed {
	b := &topicBed{bed: newBed(t), id: "first", onCompare: func() {}}
	o := b.o
	o.Compare = func(context.Context, []Task, *Meter) ([]Result, error) {
		b.onCompare()
		return []Result{{
			Differences: map[string]int64{"extra": 1}, Gone: fold.Places{}.Add(0, 0),
			Read: fold.Offsets{0: 1},
		}}, nil
	}
	sweeps := sweep.Options{
		Format: sweep.Format{
			Router:    router.Options{Name: "shop", TableTopic: func(_, name string) string { return name }},
			Producers: func(context.Context) ([]int64, error) { return []int64{0}, nil },
		},
		Topics: b, Limits: sweep.DefaultLimits(), TempDir: t.TempDir(),
		Run: func(j sweep.Job) { b.pending = append(b.pending, j) },
		TopicIDs: func(_ context.Context, topics []string) (map[string]string, error) {
			return map[string]string{topics[0]: b.id}, b.idErr
		},
	}
	b.Auditor = New(o, sweep.SenderOptions{Sweep: sweeps, Tables: b, Reader: b}, b, checkpoint.Position{LSN: 1})
	t.Cleanup(b.Close)
	b.Step(b.now, true)
	b.Sending(nil, checkpoint.Position{LSN: 1})
	b.Delivered()
	return b
}

func (*topicBed) List(context.Context, ...string) (start, end map[string]fold.Offsets, _ error) {
	return nil, map[string]fold.Offsets{"t": {0: 1}}, nil
}

func (b *topicBed) Read(_ context.Context, _ string, _, _ fold.Offsets, handle func(*kgo.Record) error) error {
	return handle(&kgo.Record{ProducerID: b.producer, Key: []byte(extraKey), Value: []byte(
		`{"before":null,"after":{"id":1},"op":"c","source":{"connector":"walrelay","name":"shop","schema":"s","table":"t"}}`,
	)})
}

// runUntil runs jobs, deletes and polls until the table is in a step. It takes no further checkpoint.
func (b *topicBed) runUntil(want step) {
	b.t.Helper()
	for range 20 {
		if len(b.pending) > 0 {
			job := b.pending[0]
			b.pending = b.pending[1:]
			job(b.t.Context())()
		}
		_, err := b.Next(&router.Batch{}, func(sweep.Table, *replication.Repair) error { b.deleted++; return nil })
		if err != nil {
			b.t.Fatal(err)
		}
		if b.tables["s.t"].step == want {
			return
		}
		b.Step(b.now, true)
	}
	b.t.Fatalf("the table is in step %d, want %d", b.tables["s.t"].step, want)
}

func TestNoKeyIsDeletedFromATopicThatWasCreatedAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		during, after string // the topic's ID during and after the comparison
		deleted       int
	}{
		"never":                 {"first", "first", 1},
		"during the comparison": {"second", "second", 0},
		"after the comparison":  {"first", "second", 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := newTopicBed(t)
			b.onCompare = func() { b.id = tc.during }
			b.runUntil(held)
			b.id = tc.after
			b.runUntil(sending)
			if b.runUntil(comparing); b.deleted != tc.deleted {
				t.Errorf("%d keys are deleted, want %d", b.deleted, tc.deleted)
			}
		})
	}
}

// A script has copied one of the connector's records under another key.
func TestAKeyOfAnotherProducerIsDeletedOnlyOnRequest(t *testing.T) {
	b := newTopicBed(t)
	b.producer, b.o.Interval = -1, time.Minute
	const advice = "differs: extra 1; extra rows are not deleted automatically, because another program may have"
	for range maxAttempts + 1 {
		b.runUntil(idle)
		if b.expect(advice); b.deleted > 0 || b.held > 0 {
			t.Fatalf("%d keys are deleted, and %d wait for approval", b.deleted, b.held)
		}
		b.now = b.now.Add(time.Minute)
		b.runUntil(comparing)
		b.Sending(&router.Batch{}, checkpoint.Position{LSN: 1})
		b.Delivered()
	}
	b.Request(b.Tables()[0])
	b.runUntil(comparing)
	b.Sending(&router.Batch{}, checkpoint.Position{LSN: 1})
	b.Delivered()
	b.runUntil(sending)
	if b.runUntil(comparing); b.deleted != 1 {
		t.Errorf("on request, %d keys are deleted", b.deleted)
	}
}

func TestATableIsNotComparedIfItsTopicsIDCannotBeRead(t *testing.T) {
	b := newTopicBed(t)
	b.idErr = errors.New("no broker")
	b.runUntil(idle)
	b.expect("not compared: read the IDs of topics: no broker")
}
