package repair

import (
	"context"
	"strconv"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// differs returns the result for a bench of which some rows differ.
func differs(rows int64) audit.Result {
	r := audit.Result{Key: []string{"id"}, Differences: map[string]int64{differing: rows}}
	r.TableRows = 10
	for i := range rows {
		r.Keys = fold.AppendBytes(r.Keys, strconv.AppendInt(nil, i, 10))
	}
	return r
}

// sentKeys is a KeyReader that is done at once.
type sentKeys [][]string

func (k *sentKeys) ReadKeys(_ snapshot.Table, _ []string, keys [][]string) { *k = append(*k, keys...) }
func (k *sentKeys) AddKeys(_ snapshot.Table, _ []string, next func() [][]string) {
	*k = append(*k, next()...)
}
func (k *sentKeys) KeysLeft(snapshot.Table) [][]string { return *k }
func (*sentKeys) ReadsKeys(snapshot.Table) bool        { return false }

func TestWhatFollowsAComparison(t *testing.T) {
	forbidden := func(r *audit.Result) { r.Problem, r.Forbidden = "no", true }
	aged := func(r *audit.Result) { r.Expired, r.Unchecked = true, 6 }
	for name, c := range map[string]struct {
		cause      stale.Cause
		rows, sent int
		edit       func(*audit.Result)
		want       string
	}{
		"equal":             {cause: tablestate.CauseGap},
		"half of the rows":  {cause: tablestate.CauseGap, rows: 5, sent: 5},
		"most rows":         {cause: tablestate.CauseGap, rows: 6, want: "repair:gap"},
		"a partition":       {cause: tablestate.CausePartition, rows: 6},
		"aged":              {stale.InDoubt, 0, 0, aged, "undecided"},
		"aged, and a gap":   {tablestate.CauseGap, 3, 3, aged, "undecided expired"},
		"aged, and a USING": {stale.InDoubt, 3, 0, aged, "repair:rewrite"},
		"other keys":        {stale.InDoubt, 1, 0, func(r *audit.Result) { r.Differences[extra] = 1 }, "repair:rewrite"},
		"no ACL":            {tablestate.CauseGap, 0, 0, forbidden, "repair:gap"},
		"no ACL, partition": {tablestate.CausePartition, 0, 0, forbidden, "unswept"},
		"a wrong estimate": {
			tablestate.CauseGap, 0, 0, func(r *audit.Result) { r.Problem, r.TooLarge = "no", true }, "found waiting",
		},
		"no progress": {tablestate.CauseGap, 2, 4, func(r *audit.Result) { r.More = true }, "undecided"},
	} {
		t.Run(name, func(t *testing.T) {
			b, sent := newBench(t), &sentKeys{}
			b.o.Keys, b.o.Selection.RereadLimit, b.result = sent, 10, differs(int64(c.rows))
			b.restart()
			if c.edit != nil {
				c.edit(&b.result)
			}
			b.mark(c.cause)
			b.Reconcile(true)
			if waits := len(b.jobs) == 0; waits != (c.cause == tablestate.CauseGap) {
				t.Errorf("it waits for the running transactions: %t", waits)
			}
			b.Release(b.Waiting())
			for b.Reconcile(true); len(b.jobs) > 0; {
				b.finishComparison()
			}
			b.want(c.want)
			if len(*sent) != c.sent {
				t.Errorf("sent %v, want %d rows", *sent, c.sent)
			}
		})
	}
}

func TestAComparisonThatKeepsFailingAsksAndIsTriedAgain(t *testing.T) {
	b := newBench(t)
	b.mark(stale.InDoubt)
	b.result.Problem = "no room"
	for range quickAttempts {
		b.want("doubt")
		b.finishComparison()
	}
	for range retryPolls {
		b.want("doubt waiting")
	}
	b.want("doubt")
	b.finishComparison()
	b.want("doubt waiting")
	b.Approve(b.table)
	b.want("repair:rewrite")
}

func TestAComparisonDoesNotCountForARecreatedTopic(t *testing.T) {
	b, known, actual := newBench(t), "", "old"
	b.o.Topic = func(_, table string) checkpoint.Topic { return checkpoint.Topic{Name: table, ID: known} }
	b.o.Sweep.TopicIDs = func(_ context.Context, topics []string) (map[string]string, error) {
		return map[string]string{topics[0]: actual}, nil
	}
	b.restart()
	b.mark(stale.InDoubt)
	b.want("doubt")
	finish := b.jobs[0](t.Context())
	b.jobs, known, actual = nil, "new", "new"
	finish()
	b.want("doubt")
	b.result = differs(10)
	b.finishComparison()
	b.want("repair:rewrite")
}

func TestTheWeightiestDoubtGivesARepairItsCause(t *testing.T) {
	b := newBench(t)
	for _, why := range []stale.Subject{stale.WhyCountedCut, stale.WhyKeyAltered, stale.WhyRewritten} {
		b.members.MarkDue(b.table, tablestate.Need{Cause: stale.InDoubt, Why: why})
	}
	b.want("doubt doubt doubt")
	b.result = differs(10)
	b.finishComparison()
	b.want("repair:key")
}

func TestAnOperatorApprovesPausesAndCancelsAComparison(t *testing.T) {
	b := newBench(t)
	b.o.Selection.RereadLimit = 9
	b.mark(stale.InDoubt)
	b.want("doubt waiting")
	if len(b.jobs) > 0 || !b.Idle() {
		t.Fatal("the comparison does not wait")
	}
	b.Approve(b.table)
	b.want("doubt approved")
	b.Control(checkpoint.ActionPause, b.table)
	b.finishComparison()
	b.want("doubt approved paused")
	if task := b.tasks[0]; task.Limit != 0 || !task.Search.Progress.Paused.Load() {
		t.Errorf("the comparison has the limit %d, or is not paused", task.Limit)
	}
	b.Control(checkpoint.ActionCancel, b.table)
	b.want("undecided")
	b.Approve(b.table)
	b.want("repair:rewrite")
}

func TestAComparisonOutlivesItsSessionUnlessThePositionWasMoved(t *testing.T) {
	for resumed, want := range map[checkpoint.LSN]int{0: 1, 50: 2} {
		b, calls := newBench(t), 0
		b.o.Background = &Background{Go: func(work func(context.Context)) {
			calls++
			work(t.Context())
		}}
		b.restart()
		b.mark(stale.InDoubt)
		b.want("doubt")
		b.jobs[0](t.Context()) // the session ends before it has the result
		b.Set, b.jobs = New(b.o, checkpoint.Position{LSN: resumed}), nil
		for b.want("doubt"); len(b.jobs) > 0; {
			b.finishComparison()
		}
		b.want("")
		if calls != want {
			t.Errorf("resumed at %s, the table was compared %d times, want %d", resumed, calls, want)
		}
	}
}

func TestOnlyAWarningAboutExtraRowsKeepsRowsWhenItIsDismissed(t *testing.T) {
	for cause, want := range map[stale.Cause]bool{stale.PartAttached: false, stale.PartDropped: true} {
		b := newBench(t)
		b.members.MarkStale("s.a", 1, stale.Mark{Kind: stale.Partition, Cause: cause, Subject: "s.p"}, "text")
		if keeps := b.Dismiss("s.a", b.members.Marks("s.a")); keeps != want {
			t.Errorf("after a partition was %s, rows are kept: %t", cause, keeps)
		}
	}
}

func TestDroppedPartitionsDoNotEvictTheWarningOfAnAttachedOne(t *testing.T) {
	b, attached := newBench(t), stale.Mark{Kind: stale.Partition, Cause: stale.PartAttached, Subject: "s.p"}
	b.members.MarkStale("s.a", 1, attached, "text")
	for i := range 2 * stale.MaxAlike {
		name := strconv.Itoa(i)
		b.members.MarkStale("s.a", 1,
			stale.Mark{Kind: stale.Partition, Cause: stale.PartDropped, Subject: stale.Subject(name)}, name)
	}
	if m := b.members.Member("s.a"); !attached.In(m) || len(m.Marks) != stale.MaxAlike+1 {
		t.Errorf("the marks are %v", m.Marks)
	}
}

func TestADifferenceOutlastsAReadThatCompletesRowsOfTheStream(t *testing.T) {
	b, sent := newBench(t), &sentKeys{}
	b.o.Keys, b.result = sent, differs(2)
	b.restart()
	b.mark(stale.InDoubt)
	b.want("doubt")
	b.jobs[0](t.Context())()
	b.want("doubt")
	b.Yield(b.table)
	*sent = nil
	b.schedule.Set(b.table,
		checkpoint.TableProgress{State: checkpoint.TableReading, Key: b.table.Key, Again: [][]string{{"9"}}})
	b.want("doubt")
	b.setProgress(checkpoint.TableDone)
	b.want("doubt")
	b.want("")
	if len(*sent) != 2 || len(b.jobs) != 1 {
		t.Errorf("sent %v after %d comparisons", *sent, len(b.jobs))
	}
}

func TestADroppedPartitionWaitsForARunningRead(t *testing.T) {
	b := newBench(t)
	b.setProgress(checkpoint.TableWaiting)
	b.mark(tablestate.CausePartition)
	b.want("found")
	if len(b.jobs) > 0 {
		t.Fatal("the table is compared during its read")
	}
	b.setProgress(checkpoint.TableDone)
	b.want("found")
	b.finishComparison()
	b.want("")
}

func TestAReadThatCompletesRowsDoesNotHideAComparison(t *testing.T) {
	b := newBench(t)
	b.mark(stale.InDoubt)
	b.want("doubt")
	b.schedule.Set(b.table,
		checkpoint.TableProgress{State: checkpoint.TableReading, Key: b.table.Key, Again: [][]string{{"9"}}})
	status := snapshot.Status{Tables: map[string]snapshot.TableStatus{"s.a": {State: "reading"}}}
	if b.Show(&status); status.Tables["s.a"].State != "comparing" || status.Done != 0 {
		t.Errorf("the status is %+v", status)
	}
}
