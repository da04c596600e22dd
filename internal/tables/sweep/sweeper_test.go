package sweep

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// bench is the Topics and the Host of a Sweeper. Every topic has the same records. The topic "denied" has no ACL,
// which fails the whole listing, as in kadm.
type bench struct {
	*Sweeper
	records   []*kgo.Record
	jobs      []Job
	obstacles map[string]Obstacle
	swept     checkpoint.Repair
	elected   time.Time // until then, the topic "leaderless" fails a listing too
	stored    map[string]time.Time
	restarted time.Time // until then, each listing times out
}

func newBench(t *testing.T, records ...*kgo.Record) *bench {
	b := &bench{records: records, obstacles: map[string]Obstacle{}, stored: map[string]time.Time{}}
	b.Sweeper = New(Options{
		Format: testFormat(), Topics: b, Limits: DefaultLimits(), TempDir: t.TempDir(),
		Run: func(j Job) { b.jobs = append(b.jobs, j) },
	}, b, checkpoint.Position{LSN: 1})
	t.Cleanup(b.Close)
	return b
}

// run commits a checkpoint, and then runs all jobs and deletes.
func (b *bench) run(t *testing.T) {
	batch := &router.Batch{}
	b.Sending(batch, checkpoint.Position{LSN: 1})
	for b.Delivered(); len(b.jobs) > 0; b.Dispatch() {
		job := b.jobs[0]
		b.jobs = b.jobs[1:]
		job(t.Context())()
		for more := true; more; {
			var err error
			if more, err = b.Next(batch, func(Table, *replication.Repair) error { return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func (b *bench) List(ctx context.Context, topics ...string) (start, end map[string]fold.Offsets, _ error) {
	if time.Now().Before(b.restarted) {
		<-ctx.Done()
		return nil, nil, ctx.Err()
	}
	if slices.Contains(topics, "denied") {
		return nil, nil, kerr.TopicAuthorizationFailed
	}
	if slices.Contains(topics, "leaderless") && time.Now().Before(b.elected) {
		return nil, nil, kerr.LeaderNotAvailable
	}
	end = map[string]fold.Offsets{}
	for _, topic := range topics {
		end[topic] = fold.Offsets{0: 200}
	}
	return nil, end, nil
}

func (b *bench) Read(_ context.Context, _ string, _, _ fold.Offsets, handle func(*kgo.Record) error) error {
	for _, r := range b.records {
		if err := handle(r); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) StoreRepair(t Table, _ *checkpoint.Repair)             { b.stored[t.Name] = time.Now() }
func (*bench) Reading(Table) bool                                      { return false }
func (*bench) Keeps(Table) bool                                        { return false }
func (b *bench) Obstructed(t Table, _ checkpoint.Repair, why Obstacle) { b.obstacles[t.Name] = why }
func (b *bench) Swept(t Table, r checkpoint.Repair, o Outcome) {
	b.swept, b.obstacles[t.Name] = r, o.Obstacle
}

func TestATopicWithoutAnyACLObstructsOnlyItsTable(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"a", "denied", "z"} {
		b.Begin(Table{Name: name, Topic: name, Key: []string{"id"}}, checkpoint.Repair{Reading: true}, true)
	}
	b.Begin(Table{Name: "read", Topic: "denied", Key: []string{"id"}}, checkpoint.Repair{Offsets: []int64{1}}, false)
	b.run(t)
	// Forbidden would allow a truncate.
	if want := map[string]Obstacle{"denied": Denied, "read": Denied}; !maps.Equal(b.obstacles, want) {
		t.Errorf("obstacles %q, want %q", b.obstacles, want)
	}
	if r, _ := b.Repair(".a"); r.Offsets == nil || b.Holds(".a") {
		t.Errorf("another table's repair is %+v", r)
	}
}

func TestATopicWithoutALeaderHoldsUpOnlyItsOwnRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.elected = time.Now().Add(time.Hour)
		for _, name := range []string{"a", "leaderless", "z"} {
			b.Begin(Table{Name: name, Topic: name, Key: []string{"id"}}, checkpoint.Repair{Reading: true}, true)
		}
		b.run(t)
		for name, at := range b.stored {
			if waited := !at.Before(b.elected); b.Holds("."+name) || waited != (name == "leaderless") {
				t.Errorf("%s has its offsets %s before the election", name, b.elected.Sub(at))
			}
		}
	})
}

func TestReadsBeginSoonAfterEachOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		outage := func(tables int, lasts, late time.Duration) {
			b.restarted = time.Now().Add(lasts)
			for i := range tables {
				name := lasts.String() + strconv.Itoa(i)
				b.Begin(Table{Name: name, Topic: name, Key: []string{"id"}}, checkpoint.Repair{Reading: true}, true)
			}
			if b.run(t); time.Since(b.restarted) > late {
				t.Errorf("%d tables have their offsets %s after an outage of %s", tables, time.Since(b.restarted), lasts)
			}
		}
		outage(500, time.Hour, listTimeout+2*time.Second)
		outage(1, 2*time.Hour, listTimeout+2*time.Minute)
		outage(1, time.Second, listTimeout+2*time.Second)
	})
}

func TestATableIsReadAgainAfterTheDeletesOfItsFormerKeys(t *testing.T) {
	for _, tc := range []struct {
		reason, old, fresh string
		key                []string
		again              bool
	}{
		{tablestate.CauseReplaced, `{"id":1}`, `{"id":1,"day":2}`, []string{"id", "day"}, true},
		{tablestate.CauseReplaced, `{"id":1,"day":2}`, `{"id":1}`, []string{"id"}, true},
		{tablestate.CauseKey, `{"id":"1.0"}`, `{"id":"1.00"}`, []string{"id"}, true},
		{tablestate.CauseRewrite, `{"id":"2024-01-01T00:00:00"}`, `{"id":"2024-01-01T00:00:00Z"}`, []string{"id"}, true},
		{tablestate.CauseRewrite, `{"id":1}`, `{"id":1}`, []string{"id"}, false},
		{tablestate.CauseGap, `{"id":1}`, `{"id":2}`, []string{"id"}, false},
		{tablestate.CauseGap, `{"id":1,"__source":"x"}`, `{"id":2}`, []string{"id"}, false},
		{tablestate.CauseGap, `1`, `2`, []string{"id"}, false},
	} {
		b := newBench(t, record(1, tc.old, envelope("c", ours)), record(100, tc.fresh, envelope("r", ours)))
		b.Begin(Table{Schema: "s", Name: "a", Key: tc.key}, checkpoint.Repair{Reason: tc.reason, Offsets: []int64{100}}, false)
		if b.run(t); !b.Idle() || b.swept.Again != tc.again {
			t.Errorf("%+v: the repair ends as %+v", tc, b.swept)
		}
	}
}

// A session may be killed after a delete, and before it has seen the twin that the stream has sent meanwhile.
func TestAResumedSweepFindsTheTwinOfAKeyThatIsDeletedAlready(t *testing.T) {
	const old, twin = `{"id":1}`, `{"schema":{"type":"struct"},"payload":{"id":1}}`
	for fresh, again := range map[string]bool{twin: true, twin + "@1": true, old: false, `{"id":2}`: false} {
		for _, value := range []string{envelope("d", ours), ""} { // compaction leaves only the tombstone
			b := newBench(t, record(1, old, envelope("c", ours)),
				record(100, old, value, "repair", tablestate.CauseGap), record(101, fresh, envelope("c", ours)))
			b.Begin(testTable(), checkpoint.Repair{Reason: tablestate.CauseGap, Offsets: []int64{100}}, false)
			if b.run(t); !b.Idle() || b.swept.Again != again {
				t.Errorf("with the row %s and the delete %q, the repair ends as %+v", fresh, value, b.swept)
			}
		}
	}
}

func TestNoRecordOfTheConnectorIsPassedOverInSilence(t *testing.T) {
	const one, renamed = `{"id":1}`, `"connector":"postgresql","name":"p","db":"former","schema":"s","table":"a"`
	runID := testFormat().Router.RunID()
	for name, tc := range map[string]struct {
		record *kgo.Record
		want   fold.Whose
	}{
		"a former database name": {
			record(1, one, envelope("c", renamed), "position", "0", "__debezium.context.runId", runID), fold.Own,
		},
		"a former format":            {record(1, one, one, "position", "0"), fold.Unsure},
		"a schema that is gone":      {record(1, one, "\x00\x00\x00\x00\x07\x02", "position", "0"), fold.Unsure},
		"a former format's truncate": {record(1, "{}", `{"__truncated":true}`, "position", "0"), fold.Foreign},
	} {
		_, whose, err := newSource(testFormat(), testTable(), false).parse(t.Context(), tc.record, tc.record.Key)
		if whose != tc.want || err != nil {
			t.Errorf("%s: %d, %v; want %d", name, whose, err, tc.want)
		}
	}
}
