package repair

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

func (b *bench) addDefault() {
	b.members.MarkDue(b.table, tablestate.Need{Cause: stale.InDoubt, Why: stale.WhyValueAdded})
}

func TestAResendNeverReadsTheTopicAndLeavesWaitingDeletes(t *testing.T) {
	b := newBench(t)
	b.o.Selection.RereadLimit = 9
	b.HoldDeletes(b.Describe(b.table), tablestate.CauseGap, sweep.Outcome{AboveLimit: 1})
	b.addDefault()
	b.want("deletes doubt waiting")
	b.Approve(b.table)
	b.want("deletes repair:rewrite")
	b.restart()
	b.Resume(t.Context(), checkpoint.Checkpoint{})
	if b.Holds(1) || len(b.jobs) > 0 {
		t.Fatal("the topic is read")
	}
	b.setProgress(checkpoint.TableDone)
	b.want("deletes")
}

func TestAWholeReadIsSweptUnlessOnlyValuesDiffer(t *testing.T) {
	for name, edit := range map[string]func(*audit.Result){
		"only values":   func(r *audit.Result) { r.Kept = 5 },
		"an extra key":  func(r *audit.Result) { r.Differences[extra] = 1 },
		"a missing row": func(r *audit.Result) { r.Differences[missing] = 1 },
		"retention":     func(r *audit.Result) { r.Expired = true },
	} {
		b := newBench(t)
		b.addDefault()
		b.mark(stale.InDoubt)
		b.want("doubt doubt")
		b.result = differs(9)
		edit(&b.result)
		b.finishComparison()
		b.want("repair:rewrite")
		if sweeps := b.Holds(1); sweeps == (name == "only values") {
			t.Errorf("%s: a sweep follows: %t", name, sweeps)
		}
	}
}

func TestAnApprovalToReadApprovesNoDelete(t *testing.T) {
	for _, cause := range []stale.Cause{tablestate.CauseKey, tablestate.CauseGap} {
		b := newBench(t)
		b.o.Selection.RereadLimit = 9
		b.HoldDeletes(b.Describe(b.table), tablestate.CauseGap, sweep.Outcome{AboveLimit: 1})
		b.mark(cause)
		b.Reconcile(true)
		b.Approve(b.table)
		m := b.members.Member("s.a")
		if r, _ := b.whole.sweeper.Repair("s.a"); r.Approved || questionOf(m).deletesApproved || stale.ReadWaits.IsPending(m) {
			t.Errorf("%s: the repair is %+v, with the marks %v", cause, r, m.Marks)
		}
	}
}

func TestAWaitForATableBelowTheLimitEndsByItself(t *testing.T) {
	b := newBench(t)
	b.o.Selection.RereadLimit = 10
	b.members.MarkStale("s.a", 1, stale.Mark{Kind: stale.ReadWaits, Cause: stale.LargeTable}, "text")
	b.mark(stale.InDoubt)
	b.want("doubt")
}

func TestAFirstReadThatMayNotTruncateIsNotCalledCancelled(t *testing.T) {
	b := newBench(t)
	b.schedule.Published[0].Key = nil
	b.o.KeepsPartitions = func(snapshot.Table) bool { return true }
	b.o.TracksPartitions = func(uint32) bool { return true }
	b.restart()
	b.setProgress(checkpoint.TableWaiting)
	b.mark(tablestate.CauseGap)
	b.want("unswept")
}
