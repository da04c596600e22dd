package repair

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// bench is a Set with the one table s.a, of 10 rows, whose first proof is from LSN 100.
type bench struct {
	*Set
	t     *testing.T
	table snapshot.Table
	log   strings.Builder
	jobs  []sweep.Job

	result audit.Result // of comparisons
	tasks  []audit.Task // of the last one
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, table: snapshot.Table{OID: 1, Schema: "s", Name: "a", Key: []string{"id"}, Estimate: 10}}
	selection, log := &snapshot.Selection{}, zerolog.New(&b.log)
	merger := snapshot.NewMerger(snapshot.Options{Readers: 1}, 1)
	schedule := snapshot.NewSchedule(merger, []snapshot.Table{b.table}, selection.Wanted)
	cp := checkpoint.Checkpoint{LastPoll: checkpoint.CatalogPoll{LSN: 200}, Members: map[string]checkpoint.Member{
		"s.a": {OID: 1, Since: 100, Entries: []checkpoint.Entry{{Sends: "iudt"}}},
	}}
	never := func(uint32) bool { return false }
	members := tablestate.New(cp, tablestate.Options{
		Schedule: schedule, Warnings: &tablestate.Warnings{}, Aside: never, Changing: never, Logger: log,
	})
	b.Set = New(Options{
		Schedule: schedule, Selection: selection, Logger: log,
		Members: members, Detector: membership.NewTracker(members, membership.Rules{}, schedule, log),
		Sweep: sweep.Options{Run: func(job sweep.Job) { b.jobs = append(b.jobs, job) }},
		Compare: func(_ context.Context, tasks []audit.Task, _ *audit.Meter) ([]audit.Result, error) {
			b.tasks = tasks
			r := b.result
			r.Differences = maps.Clone(r.Differences)
			return []audit.Result{r}, nil
		},
		Topic:    func(_, table string) checkpoint.Topic { return checkpoint.Topic{Name: table} },
		Received: func() checkpoint.LSN { return 200 },
		Aside:    never, Changing: never,
		OnRead: func(uint32) {}, Count: func(string) {}, OnChange: func() {},
	}, checkpoint.Position{})
	b.setProgress(checkpoint.TableDone)
	return b
}

// restart begins a new session, with the changes to b.o.
func (b *bench) restart() { b.Set = New(b.o, checkpoint.Position{}) }

func (b *bench) setProgress(state checkpoint.TableState) {
	b.schedule.Set(b.table, checkpoint.TableProgress{State: state})
}

func (b *bench) mark(causes ...stale.Cause) {
	for _, cause := range causes {
		b.members.MarkDue(b.table, tablestate.Need{Cause: cause, Why: stale.WhyRewritten})
	}
}

func (b *bench) finishComparison() {
	b.t.Helper()
	if len(b.jobs) != 1 {
		b.t.Fatalf("%d comparisons have begun", len(b.jobs))
	}
	job := b.jobs[0]
	b.jobs = nil
	job(b.t.Context())()
	for range 2 { // a result may be held for that long
		b.Reconcile(true)
	}
}

// want runs a round, and checks the kinds of the table's marks and the cause of its repair.
func (b *bench) want(want string) {
	b.t.Helper()
	b.Step(time.Now())
	b.Reconcile(true)
	var words []string
	member := b.members.Member("s.a")
	for _, mark := range member.Marks {
		kind, _, _ := strings.Cut(mark.Reason, ":")
		words = append(words, kind)
	}
	if member.Repair != nil {
		words = append(words, "repair:"+member.Repair.Reason)
	}
	if got := strings.Join(words, " "); got != want {
		b.t.Fatalf("the table has %q, want %q; log:\n%s", got, want, &b.log)
	}
}

func TestWhatAMarkCausesAndHowThatIsLogged(t *testing.T) {
	keyless := func(b *bench) { b.schedule.Published[0].Key = nil }
	for name, c := range map[string]struct {
		cause       stale.Cause
		want, level string
		given       func(*bench)
	}{
		"routine":         {tablestate.CauseGap, "found", "info", func(*bench) {}},
		"other keys":      {tablestate.CauseKey, "repair:key", "info", func(*bench) {}},
		"in doubt":        {stale.InDoubt, "doubt", "info", func(*bench) {}},
		"no comparisons":  {stale.InDoubt, "undecided", "warn", func(b *bench) { b.o.Compare = nil }},
		"above the limit": {tablestate.CauseGap, "found waiting", "warn", func(b *bench) { b.o.Selection.RereadLimit = 9 }},
		"snapshots off":   {tablestate.CauseGap, "missed", "error", func(b *bench) { b.o.Selection.Never = true }},
		"with a truncate": {tablestate.CauseGap, "repair:gap", "warn", keyless},
		"no truncate allowed": {tablestate.CauseGap, "unswept", "error", func(b *bench) {
			keyless(b)
			b.o.Skip = []replication.Op{replication.OpTruncate}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			c.given(b)
			b.restart()
			b.mark(c.cause)
			b.want(c.want)
			b.want(c.want)
			if log := b.log.String(); strings.Count(log, "\n") != 1 || !strings.Contains(log, `"level":"`+c.level) {
				t.Errorf("want one line with the level %s:\n%s", c.level, log)
			}
		})
	}
}

func TestATruncateThatSendsTheWaitingDeletesOfFormerKeysIsFollowedByARead(t *testing.T) {
	for cause, want := range map[string]bool{tablestate.CauseKey: true, tablestate.CauseRewrite: true, tablestate.CauseGap: false} {
		b := newBench(t)
		b.HoldDeletes(b.Describe(b.table), cause, sweep.Outcome{AboveLimit: 1})
		b.TruncateRouted(&replication.Change{
			Op: replication.OpTruncate, Relation: &replication.Relation{OID: 1, Schema: "s", Name: "a"},
			Txn: &replication.Transaction{CommitLSN: 150},
		}, false)
		if r := b.members.Member("s.a").Repair; r == nil || r.Again != want {
			t.Errorf("after deletes for the cause %s, the repair is %+v", cause, r)
		}
	}
}

func TestSeveralMarksCauseOneRepairAndALaterOneAnother(t *testing.T) {
	b := newBench(t)
	b.mark(stale.InDoubt, tablestate.CauseKey, tablestate.CauseGap)
	b.want("repair:key")
	first := b.members.Member("s.a").Repair.Request
	b.mark(tablestate.CauseReplaced)
	b.want("repair:replaced")
	if p, _ := b.schedule.Progress(1); p.Request.ID == first || !b.whole.sweeper.Holds("s.a") {
		t.Errorf("the read has not begun again with new offsets: %+v", p)
	}
}

// If the application's deletes are not published, each sweep has some to send.
func TestOnlyASweepThatLeavesFormerKeysCanCauseAThirdRead(t *testing.T) {
	for want, outcome := range map[string]sweep.Outcome{
		"repair:gap":     {Deleted: 1},
		"repair:rewrite": {Deleted: 1, AboveLimit: 1},
	} {
		b := newBench(t)
		r := checkpoint.Repair{Reason: tablestate.CauseRewrite, Offsets: []int64{1}, Again: true}
		b.whole.Swept(b.Describe(b.table), r, outcome)
		b.want(want)
	}
}

func TestAReadThatHasNotWaitedForItsOffsetsLeavesAWarning(t *testing.T) {
	b := newBench(t)
	b.mark(tablestate.CauseKey)
	b.want("repair:key")
	b.setProgress(checkpoint.TableDone)
	b.want("unswept")
}

func TestAWaitingReadBeginsWithApprovalOrOnceItsTableHasShrunk(t *testing.T) {
	for _, release := range []func(*bench){
		func(b *bench) { b.Approve(b.table) },
		func(b *bench) { b.schedule.Published[0].Estimate = 9 },
	} {
		b := newBench(t)
		b.o.Selection.RereadLimit = 9
		b.mark(tablestate.CauseKey)
		b.want("waiting")
		release(b)
		b.want("repair:key")
	}
}

func TestOnlyAComparisonThatBeganAfterADoubtEndsIt(t *testing.T) {
	b := newBench(t)
	for range 2 {
		b.mark(stale.InDoubt)
		b.want("doubt")
	}
	b.finishComparison()
	b.want("doubt")
	b.result = differs(10)
	b.finishComparison()
	b.want("repair:rewrite")
}

func TestAFirstReadAccountsForTheRecordsBeforeTheFirstProof(t *testing.T) {
	for name, c := range map[string]struct {
		commit              checkpoint.LSN
		read, restart, full bool
		problem             string // of the comparison, which otherwise finds a difference
		want, afterwards    string
	}{
		"the row is read":            {commit: 99, read: true},
		"it is gone":                 {commit: 99, want: "doubt", afterwards: "found"},
		"it is newer than the proof": {commit: 100},
		"a restart":                  {commit: 99, restart: true, want: "doubt", afterwards: "found"},
		"no room, and no comparison": {commit: 99, full: true, problem: "forbidden", want: "doubt"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.setProgress(checkpoint.TableWaiting)
			b.FirstRead(b.table)
			if c.full {
				b.first.ledgerRows = maxLedgerRows
			}
			row := replication.Change{Relation: testRelation("a"), New: rowOf("1", "x")}
			insert := row
			insert.Txn = &replication.Transaction{CommitLSN: c.commit}
			b.Sent(&insert)
			if c.restart {
				b.FirstRead(b.table)
			}
			if c.read && !b.Repeats(&row) {
				t.Error("the read sends the row again")
			}
			b.setProgress(checkpoint.TableDone)
			b.want(c.want)
			b.result = differs(1)
			b.result.Problem, b.result.Forbidden = c.problem, c.problem != ""
			if c.want != "" {
				b.finishComparison()
			}
			b.want(c.afterwards)
		})
	}
}

func TestTheReadOfARepairSkipsNoRow(t *testing.T) {
	b := newBench(t)
	b.setProgress(checkpoint.TableWaiting)
	b.FirstRead(b.table)
	b.Sent(&replication.Change{Relation: testRelation("a"), New: rowOf("1", "x"), Txn: &replication.Transaction{}})
	b.want("due")
	b.mark(tablestate.CauseGap)
	b.want("repair:gap")
	if b.Repeats(&replication.Change{Relation: testRelation("a"), New: rowOf("1", "x")}) {
		t.Error("the row is skipped, so the sweep would delete it")
	}
}

func TestARequestInPlaceOfAFirstReadSkipsNoRow(t *testing.T) {
	b := newBench(t)
	b.FirstRead(b.table)
	b.Sent(&replication.Change{Relation: testRelation("a"), New: rowOf("1", "x"), Txn: &replication.Transaction{}})
	b.schedule.Read(b.table, checkpoint.Request{ID: "1"})
	b.Admit([]snapshot.Wait{{OID: 1}})
	if b.Repeats(&replication.Change{Relation: testRelation("a"), New: rowOf("1", "x")}) {
		t.Error("the row is skipped")
	}
}
