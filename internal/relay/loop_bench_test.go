package relay

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/connector/syncrep"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	events "github.com/walrelay/walrelay/router/outbox"
	"github.com/walrelay/walrelay/snapshot"
)

// bench runs the real loop, router, Coordinator and outbox Tracker between a fake stream and a fake Kafka.
// A running loop must be inside a synctest bubble.
type bench struct {
	t      *testing.T
	began  time.Time
	config loopConfig
	cp     checkpoint.Checkpoint
	// snapshots enables reads of new tables, which never start here. marks enables marking of table outbox, which never
	// finishes.
	snapshots, marks bool
	standbys         *busyServer // nil without synchronous standbys

	inbox    inbox
	ready    chan struct{}
	outcomes chan error // ends the delivery in flight
	topics   map[string]*router.Topic

	catchingUp atomic.Bool

	mu        sync.Mutex
	queue     []*replication.Event // nil is a broken connection
	committed checkpoint.LSN
	// The loop and the deliverer run concurrently, so each has its own trace.
	loopTrace, sinkTrace []traceLine
}

type traceLine struct {
	at   time.Duration
	text string
}

const outboxOID = 1

func newBench(t *testing.T) *bench {
	return &bench{
		t: t, began: time.Now(), cp: checkpoint.Checkpoint{Position: checkpoint.Beginning(100)},
		config: loopConfig{
			limits: router.Limits{Bytes: 1 << 20, Records: 1000}, slotLSN: 100, subscribed: subscription{"p"},
			maxDelay: 10 * time.Millisecond, idleInterval: 2 * time.Second, stopTimeout: 10 * time.Second,
		},
		inbox: newInbox(1), ready: make(chan struct{}, 1), outcomes: make(chan error),
		topics: map[string]*router.Topic{"t": benchTopic("t")},
	}
}

func benchTopic(name string) *router.Topic {
	return &router.Topic{Name: name, Partitions: 1, MaxMessageBytes: 4096}
}

func (b *bench) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) newLoop() *loop {
	all := func(string, string) bool { return true }
	r, err := router.NewRouter(router.Options{
		Tables: all, TableTopic: func(_, table string) string { return table },
		Messages: func(string) bool { return true }, MessageTopic: "t",
		Outbox:        []events.Options{{Schema: "public", Table: "events", Topic: "t"}},
		OnFailedEvent: func(e extras.FailedEvent) error { return undelivered.SkipOrWait(e) },
	}, b)
	b.check(err)
	selection := &snapshot.Selection{
		PlanOptions: snapshot.PlanOptions{Never: !b.snapshots, Readers: 1}, Match: all, HidesKey: capture.HidesKey(lookup.Columns{}, false, nil, nil),
	}
	tables, err := capture.NewCoordinator(b.t.Context(), b.cp, b.config.slotLSN, capture.Options{
		Planner: &capture.Planner{Selection: selection}, Hidden: &capture.HiddenColumns{},
		State: capture.NewState(nil, zerolog.Nop()), Limits: b.config.limits, Logger: zerolog.Nop(),
		Topic: func(_, _ string) checkpoint.Topic { return checkpoint.Topic{} },
	})
	b.check(err)
	tables.Start(b, b.cp.Position.LSN)
	b.committed = b.cp.Position.LSN
	gate := withoutStandbys()
	if b.standbys != nil {
		gate = syncrep.NewGate(b.standbys, time.Second)
	}
	return newLoop(loopParts{
		standbys: gate,
		source:   b, sink: b, topics: b, observer: newStatusBoard(nil, zerolog.Nop()),
		router: r, tables: tables, marks: b.newMarks(), inbox: b.inbox, log: zerolog.Nop(),
		anchor: func() checkpoint.Anchor { return checkpoint.Anchor{} },
	}, b.config, b.cp)
}

func (b *bench) newMarks() *outbox.Tracker {
	o := outbox.TrackerOptions{StopTimeout: b.config.stopTimeout, Logger: zerolog.Nop()}
	if b.marks {
		o.Policies = connector.AfterPolicies{"public.outbox": connector.AfterMark}
		o.Targets = []*outbox.Target{{Table: outbox.Table{OID: outboxOID, EventID: "id"}, Key: []string{"id"}, NoUniqueKey: true}}
		o.OnProblem, o.OnBlocked = func(string) {}, func(bool) {}
		o.Primary = func(ctx context.Context, _ ...replication.ConnOption) (*replication.Conn, error) {
			b.logf(&b.loopTrace, "mark rows")
			<-ctx.Done()
			return nil, ctx.Err()
		}
	}
	marks, err := outbox.NewTracker(b.t.Context(), b.cp, o)
	b.check(err)
	b.t.Cleanup(marks.Close)
	return marks
}

func (b *bench) logf(trace *[]traceLine, format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	*trace = append(*trace, traceLine{time.Since(b.began), fmt.Sprintf(format, args...)})
}

func (b *bench) push(more []*replication.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = append(b.queue, more...)
	select {
	case b.ready <- struct{}{}:
	default:
	}
}

func (b *bench) Ready() <-chan struct{} { return b.ready }
func (b *bench) Buffered() int64        { return 0 }
func (b *bench) CatchingUp() bool       { return b.catchingUp.Load() }

func (b *bench) TryNext() (*replication.Event, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 {
		return nil, nil
	}
	ev := b.queue[0]
	if b.queue = b.queue[1:]; ev == nil {
		return nil, io.ErrUnexpectedEOF
	}
	if ev == backlogRead {
		return nil, pastwal.ErrPassEnded
	}
	return ev, nil
}

// backlogRead in the queue ends the stream as a pass through a copy of the slot does.
var backlogRead = &replication.Event{}

// Confirm checks invariant 1 itself, so that -rewrite cannot accept a violation.
func (b *bench) Confirm(lsn checkpoint.LSN) {
	b.logf(&b.loopTrace, "confirm %d", lsn)
	b.mu.Lock()
	defer b.mu.Unlock()
	if lsn > b.committed {
		b.t.Errorf("confirmed %d, but Kafka has committed only %d", lsn, b.committed)
	}
}

func (b *bench) Close(context.Context) error {
	b.logf(&b.loopTrace, "close stream")
	return nil
}

func (b *bench) Deliver(ctx context.Context, batch *router.Batch, cp *checkpoint.Checkpoint) error {
	var keys []string
	for _, r := range batch.Prefix() {
		key := string(batch.Key(&r))
		if strings.HasPrefix(key, "{") {
			key = strings.Split(key, `"`)[3] // the value of its only field
		}
		keys = append(keys, key)
	}
	b.logf(&b.sinkTrace, "deliver %v checkpoint %s", keys, formatCheckpoint(cp))
	select {
	case err := <-b.outcomes:
		b.mu.Lock()
		defer b.mu.Unlock()
		if err == nil {
			b.committed = cp.Position.LSN
		}
		return err
	case <-ctx.Done():
		b.logf(&b.sinkTrace, "delivery cancelled")
		return ctx.Err()
	}
}

func formatCheckpoint(cp *checkpoint.Checkpoint) string {
	text := fmt.Sprintf("%d", cp.Position.LSN)
	if cut := cp.Position.Cut; !cut.IsZero() {
		text += fmt.Sprintf(" + %d changes of %d", cut.Changes, cut.CommitLSN)
	}
	for _, p := range cp.Publications {
		text += fmt.Sprintf(", horizon %d", p.Horizon)
	}
	for _, name := range slices.Sorted(maps.Keys(cp.Members)) {
		if cp.Members[name].Left != nil {
			text += ", " + name + " left"
		}
	}
	for _, oid := range slices.Sorted(maps.Keys(cp.Tables)) {
		text += fmt.Sprintf(", %s %s", cp.Tables[oid].Table, cp.Tables[oid].State)
	}
	return text
}

func (b *bench) Diagnose(_ context.Context, err error) error { return err }

func (b *bench) WaitVisible(context.Context) error {
	b.logf(&b.sinkTrace, "wait until visible")
	return nil
}

func (b *bench) Lookup(name string) *router.Topic { return b.topics[name] }

// EnsureTopic refuses the topic "denied", and never finishes for "slow".
func (b *bench) EnsureTopic(ctx context.Context, topic string, _ *replication.Change) error {
	b.logf(&b.loopTrace, "create topic %s", topic)
	switch topic {
	case "denied":
		return &checkpoint.Refusal{What: "not authorized"}
	case "slow":
		<-ctx.Done()
		return ctx.Err()
	}
	b.topics[topic] = benchTopic(topic)
	return nil
}

func (b *bench) Do(o *snapshot.Order)           { b.logf(&b.loopTrace, "read %s", o.Table) }
func (b *bench) Chunks() <-chan *snapshot.Chunk { return nil }
func (b *bench) Recycle(*snapshot.Chunk)        {}
