package audit

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// bed is the Host of an Auditor with one table. Its jobs run when the test says so.
type bed struct {
	*Auditor
	t      *testing.T
	now    time.Time
	stored string
	job    sweep.Job
	tasks  []Task
	result Result
	read   [][]string

	marks          []checkpoint.StaleMark
	formerKeyTypes []string
	entries        []checkpoint.Entry
	unread, outbox bool
	cancelled      bool
	held           int64 // deletes
	rowsWhole      int
	eventsSent     int
	state          tablestate.Phase

	period      time.Duration
	limit, rows int64
	readAt      checkpoint.LSN
}

func newBed(t *testing.T) *bed {
	b := &bed{t: t, now: time.Date(2030, 1, 2, 14, 3, 7, 0, time.UTC)}
	b.restart()
	return b
}

func (b *bed) restart() {
	b.Auditor = New(Options{
		Period: b.period, Limit: b.limit,
		Enabled: true, Repair: true, RepairLimit: 2, Budget: 1, Board: NewBoard(nil), Lagging: func() bool { return false },
		Compare: func(_ context.Context, tasks []Task, _ *Meter) ([]Result, error) {
			b.tasks = append(b.tasks, tasks[0])
			return []Result{b.result}, nil
		},
	}, sweep.SenderOptions{
		Sweep: sweep.Options{Run: func(j sweep.Job) { b.job = j }}, Tables: b, Reader: b,
	}, b, checkpoint.Position{})
	b.step()
}

func (b *bed) step() {
	b.Step(b.now, true)
	b.Sending(nil, checkpoint.Position{})
	b.Delivered()
}

func (b *bed) Tables() []snapshot.Table {
	return []snapshot.Table{{OID: 1, Schema: "s", Name: "t", Outbox: b.outbox, Estimate: b.rows}}
}
func (b *bed) Marks(string) []checkpoint.StaleMark                  { return b.marks }
func (b *bed) HoldDeletes(_ sweep.Table, _ string, o sweep.Outcome) { b.held += o.Unproven }
func (b *bed) Cancelled(snapshot.Table) bool                        { return b.cancelled }
func (b *bed) RowsWhole(string)                                     { b.rowsWhole++ }
func (b *bed) EventsSent(string)                                    { b.eventsSent++ }
func (b *bed) Phase(snapshot.Table) tablestate.Phase                { return b.state }
func (b *bed) OnlyCompletes(snapshot.Table) bool                    { return b.state == tablestate.Reading }
func (b *bed) Wanted(snapshot.Table) bool                           { return !b.unread }
func (b *bed) SetAudit(_, state string)                             { b.stored = state }
func (b *bed) Member(string) checkpoint.Member {
	return checkpoint.Member{Audit: b.stored, FormerKeyTypes: b.formerKeyTypes, ReadAt: b.readAt, Entries: b.entries}
}
func (*bed) Describe(snapshot.Table) sweep.Table {
	return sweep.Table{OID: 1, Schema: "s", Name: "t", Topic: "t", Key: []string{"id"}}
}
func (b *bed) Keeps(sweep.Table) bool { return strings.Contains(b.stored, "kept") }
func (b *bed) ReadKeys(_ snapshot.Table, _ []string, k [][]string) {
	b.read = append(b.read, k...)
	b.Sent("s.t") // one row, however many keys
}
func (*bed) ReadsKeys(snapshot.Table) bool                       { return false }
func (*bed) KeysLeft(snapshot.Table) [][]string                  { return nil }
func (*bed) AddKeys(snapshot.Table, []string, func() [][]string) {}

// answer ends the running comparison with r, and lets everything follow up to the next one.
func (b *bed) answer(r Result) {
	r.Began = b.now
	job := b.job
	b.result, b.job = r, nil
	job(b.t.Context())()
	for b.job == nil {
		b.now = b.now.Add(time.Second)
		b.step()
		if !b.sender.Deletes.Idle() {
			b.t.Fatal("keys are deleted")
		}
	}
}

func (b *bed) expect(summary string) {
	b.t.Helper()
	if got := b.o.Board.Status(b.now)[0].Summary; !strings.HasPrefix(got, summary) {
		b.t.Errorf("the status is %q, want %q", got, summary)
	}
}

func missing(n int) Result {
	r := Result{Differences: map[string]int64{"missing": int64(n)}, Examples: []Example{{Key: "0"}}}
	r.Key = []string{"id"}
	for i := range n {
		r.Rows = append(r.Rows, []string{fmt.Sprint(i)})
	}
	return r
}

func TestTheStatusSaysEqualOnlyAfterAComparison(t *testing.T) {
	b := newBed(t)
	b.expect("not compared yet")
	b.answer(Result{})
	b.restart()
	b.expect("compared and equal up to 14:03:07 UTC")
	b.answer(Result{Problem: "no access"})
	b.expect("not compared: no access")
	b.answer(missing(1))
	b.expect("not compared since the repair; repaired at 14:03:")
	b.restart()
	b.expect("not compared since the repair")
	b.answer(Result{})
	b.expect("compared and equal up to")
}

func TestAnIncompleteComparisonIsNotEqualAlsoAfterARestart(t *testing.T) {
	b := newBed(t)
	b.answer(Result{})
	b.now = b.now.Add(time.Second)
	b.answer(Result{Gap: fold.KeptKeys})
	b.expect("no difference up to 14:03:09 UTC, but incomplete, because keys without a row are kept")
	b.restart()
	b.expect("no difference up to 14:03:09 UTC, but incomplete")
	b.answer(Result{})
	b.restart()
	b.expect("compared and equal up to")
}

func TestRepairsStopAboveTheLimitAndIfTheyHaveNoEffect(t *testing.T) {
	b := newBed(t)
	b.answer(missing(3))
	if b.expect("differs: missing 3, such as 0; that is above audit.repair-limit (2)"); len(b.read) > 0 {
		t.Errorf("%v are read above the limit", b.read)
	}
	for range 2 * maxAttempts {
		b.answer(missing(1))
	}
	if b.expect("differs: missing 1, such as 0; repairs had no effect"); len(b.read) != maxAttempts {
		t.Errorf("%d attempts, want %d", len(b.read), maxAttempts)
	}
}

func TestRepairsPauseIfOtherKeysAreSpoiledAsFast(t *testing.T) {
	b := newBed(t)
	for i := range maxAttempts + 1 {
		r := missing(1)
		r.Rows[0][0] = fmt.Sprint("key ", i)
		b.answer(r)
	}
	if b.expect("differs: missing 1, such as 0; repairs had no effect"); len(b.read) != maxAttempts {
		t.Errorf("%d attempts, want %d", len(b.read), maxAttempts)
	}
	if b.answer(missing(1)); len(b.read) != maxAttempts+1 {
		t.Error("the next round does not repair")
	}
}

func TestNoRowIsSentUnaskedIfSnapshotsWereStopped(t *testing.T) {
	for name, stop := range map[string]func(*bed){
		"off": func(b *bed) { b.unread = true }, "cancelled": func(b *bed) { b.cancelled = true },
	} {
		b := newBed(t)
		stop(b)
		b.restart()
		b.answer(missing(1))
		if b.expect("differs: missing 1, such as 0; repair with: "); len(b.read) > 0 {
			t.Errorf("%s: %v are read", name, b.read)
		}
		b.Request(b.Tables()[0])
		b.job(t.Context())()
		b.step()
		if b.answer(missing(1)); len(b.read) != 1 {
			t.Errorf("%s: on request, %v are read", name, b.read)
		}
	}
}

func TestRowsThatMayBeKeptOnPurposeAreNotDeleted(t *testing.T) {
	for why, keep := range map[string]func(*bed){
		"the table has a warning":                                func(b *bed) { b.marks = make([]checkpoint.StaleMark, 1) },
		"the publication does not send truncates":                func(b *bed) { b.entries = []checkpoint.Entry{{Sends: "iud"}} },
		"a dismissal or source.dropped-partitions has kept rows": func(b *bed) { b.KeepRows(b.Tables()[0], b.now) },
	} {
		b := newBed(t)
		keep(b)
		b.restart()
		r := missing(1)
		r.Differences["extra"], r.Gone = 3, fold.Places{}.Add(0, 0) // they do not count against the limit
		if b.answer(r); len(b.read) != 1 {
			t.Errorf("%s: %d rows are read, want the missing one", why, len(b.read))
		}
		b.expect("differs: extra 3")
		b.answer(Result{Differences: map[string]int64{"extra": 3}, Gone: r.Gone})
		b.expect("differs: extra 3; extra rows are not deleted automatically, because " + why)
	}
}

func TestNoKeyIsDeletedThatMayBeAFormerTextOfARowsKey(t *testing.T) {
	b := newBed(t)
	b.formerKeyTypes = []string{"1114"}
	b.answer(Result{Differences: map[string]int64{"extra": 1}, Gone: fold.Places{}.Add(0, 0)})
	b.expect("differs: extra 1; its key has had another type")
	if b.answer(missing(1)); len(b.read) != 1 {
		t.Errorf("%d rows are read, want the missing one", len(b.read))
	}
}

func TestADismissalEndsWithTheLastKeptRow(t *testing.T) {
	b := newBed(t)
	b.KeepRows(b.Tables()[0], b.now)
	b.answer(Result{}) // it began before
	b.answer(Result{Kept: 5})
	if b.expect("compared and equal up to 14:03:08 UTC; 5 rows differ on purpose"); !strings.Contains(b.stored, "kept") {
		t.Errorf("the state %s lacks the dismissal", b.stored)
	}
	if b.answer(Result{}); strings.Contains(b.stored, "kept") {
		t.Errorf("the state %s still has the dismissal", b.stored)
	}
}

// The connector applies a request until it has no effect.
func TestDuplicatesAreAcceptedOnce(t *testing.T) {
	b := newBed(t)
	first := b.AcceptDuplicates(b.Tables()[0], b.now)
	if b.restart(); !first || b.AcceptDuplicates(b.Tables()[0], b.now) {
		t.Errorf("the first request has an effect: %t; the second must have none", first)
	}
}

func TestTheWarningOfAnOutboxEndsOnlyIfEveryEventIsSent(t *testing.T) {
	unchecked := missing(1)
	unchecked.Unchecked = 1
	for i, r := range []Result{missing(1), missing(2), unchecked} {
		b := newBed(t)
		b.outbox = true
		b.restart()
		b.Request(b.Tables()[0])
		b.job(t.Context())()
		b.step()
		if b.answer(r); (b.eventsSent == 1) != (i == 0) {
			t.Errorf("case %d: the warning has ended %d times", i, b.eventsSent)
		}
	}
}

func TestALongComparisonContinuesInPartsAfterRestarts(t *testing.T) {
	b := newBed(t)
	interrupt := func() {
		b.now = b.now.Add(splitAfter)
		b.Step(b.now, false)
		b.restart()
	}
	interrupt()
	b.answer(Result{})
	interrupt()
	b.answer(Result{})
	b.expect("not compared yet")
	b.answer(Result{})
	b.expect("compared and equal up to 14:04:07 UTC") // when the first part began
	b.answer(Result{})
	var parts []string
	for _, task := range b.tasks {
		parts = append(parts, fmt.Sprint(task.From, "-", task.To))
	}
	if got, want := strings.Join(parts, " "), "0-8 8-12 12-16 0-16"; got != want {
		t.Errorf("parts %s, want %s", got, want)
	}
}

func TestAWaitForKafkaCostsLessThanWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		m := &Meter{pacer: &pacer{budget: 0.1, lagging: func() bool { return false }, earned: began}, since: began}
		time.Sleep(50 * time.Millisecond)
		m.WaitedForKafka(40 * time.Millisecond)
		if err := m.Pace(t.Context()); err != nil || time.Since(began) != 200*time.Millisecond {
			t.Errorf("10 ms of work and 40 ms of waiting took %s, want 200ms; error %v", time.Since(began), err)
		}
	})
}

func TestAnOutageDoesNotPauseTheAuditForHours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		m := &Meter{pacer: &pacer{budget: 0.05, lagging: func() bool { return false }, earned: began}, since: began}
		time.Sleep(10 * time.Minute) // of the bubble's clock
		answered := time.Now()
		if err := m.Pace(t.Context()); err != nil || time.Since(answered) > 4*time.Minute {
			t.Errorf("paused for %s, want at most 4m; error %v", time.Since(answered), err)
		}
	})
}

func TestWorkStaysWithinTheBudget(t *testing.T) {
	p, began := &pacer{budget: 0.05}, time.Now()
	now, worked := began, time.Duration(0)
	for i := 0; now.Sub(began) < time.Hour; i++ {
		work := workSlice * time.Duration(1+i%100)
		now, worked = now.Add(work), worked+work
		now = now.Add(max(p.charge(work, now), 0))
	}
	if share := worked.Seconds() / now.Sub(began).Seconds(); share < 0.049 || share > 0.051 {
		t.Errorf("worked for %.4f of the time", share)
	}
}

func TestTablesThatCannotBeComparedForOneCauseShareALogLine(t *testing.T) {
	var out strings.Builder
	a := New(Options{Logger: zerolog.New(&out)}, sweep.SenderOptions{}, newBed(t), checkpoint.Position{})
	a.now = time.Now()
	for name, why := range map[string]string{"a": "public.a is locked", "b": "public.b is locked", "c": "no topic"} {
		a.compared(&table{task: Task{Cost: &Cost{}}, def: snapshot.Table{Schema: "public", Name: name}, job: &job{}}, Result{Problem: why})
	}
	if got := strings.Count(out.String(), "cannot compare"); got != 2 {
		t.Errorf("got %d lines, want 2:\n%s", got, &out)
	}
}

func TestAReadThatCompletesRowsHoldsUpOnlyTheRepair(t *testing.T) {
	b := newBed(t)
	b.records.WholeRows, b.state, b.result = true, tablestate.Reading, missing(1)
	b.step()
	b.job(t.Context())()
	for range 3 {
		b.step()
	}
	if got := b.tables["s.t"].step; got != held || len(b.read) > 0 {
		t.Fatalf("the step is %d, and %v are read", got, b.read)
	}
	b.state = tablestate.Idle
	if b.step(); len(b.read) != 1 {
		t.Errorf("%v are read, want the missing row", b.read)
	}
}
