package tablestate

import (
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/snapshot"
)

func TestWhichReadsAreUnasked(t *testing.T) {
	type (
		progress = checkpoint.TableProgress
		member   = checkpoint.Member
	)
	requested := func(id string) progress {
		return progress{State: checkpoint.TablePending, Request: &checkpoint.Request{ID: id}}
	}
	for name, tt := range map[string]struct {
		p    progress
		m    member
		want bool
	}{
		"first snapshot":     {progress{State: checkpoint.TablePending}, member{Since: 10}, false},
		"operator's request": {requested("20261226-131624"), member{Since: 20}, false},
		"done":               {progress{State: checkpoint.TableDone}, member{Since: 20}, false},
		"paused":             {progress{State: checkpoint.TableWaiting, Paused: true}, member{}, false},
		"re-read":            {requested("reread-1"), member{}, true},
		"new topic":          {requested("topic-t"), member{}, true},
		"attached partition": {requested("attach-1"), member{}, true},
		"new table, waiting": {progress{State: checkpoint.TableWaiting}, member{}, true},
		"new table":          {progress{State: checkpoint.TablePending}, member{Since: 20}, true},
		"single keys":        {progress{State: checkpoint.TableReading}, member{Since: 10}, true},
		"sweep":              {progress{State: checkpoint.TableDone}, member{Repair: &checkpoint.Repair{}}, true},
	} {
		cp := checkpoint.Checkpoint{
			Tables:  map[uint32]progress{1: tt.p},
			Members: map[string]member{"s.t": tt.m, "s.first": {Since: 10}, "s.left": {}},
		}
		if got := ReadsUnasked(cp, "s.t", 1); got != tt.want {
			t.Errorf("%s: %t, want %t", name, got, tt.want)
		}
	}
}

func TestThePhaseOfAStoredTable(t *testing.T) {
	type member = checkpoint.Member
	type progress = checkpoint.TableProgress
	marked := func(reason string, repairing bool) member {
		return member{Marks: []checkpoint.StaleMark{{Reason: reason, Repairing: repairing}}}
	}
	done, repair := progress{State: checkpoint.TableDone}, member{Repair: &checkpoint.Repair{}}
	for i, c := range []struct {
		m    member
		p    progress
		want Phase
	}{
		{member{}, progress{}, Idle},
		{marked("expired", false), done, Idle},
		{marked("waiting:gap", false), done, AwaitsApproval},
		{marked("deletes:gap", false), done, AwaitsApproval},
		{marked("deletes:gap", true), done, Idle},
		{marked("doubt:rewritten", false), done, Comparing},
		{marked("doubt:removed:dropped: s.p", false), done, Comparing},
		{repair, progress{State: checkpoint.TableWaiting}, Waiting},
		{repair, progress{State: checkpoint.TablePending}, Reading},
		{repair, progress{State: checkpoint.TableReading, Paused: true}, Paused},
		{repair, done, Sweeping},
		{member{Left: &checkpoint.CatalogPoll{}}, done, Left},
	} {
		if got := PhaseOf(c.m, c.p); got != c.want {
			t.Errorf("case %d has state %d, want %d", i, got, c.want)
		}
	}
}

// noFindings is a detector whose polls have found nothing.
type noFindings struct{}

func (noFindings) Proof(string) (checkpoint.Member, bool) { return checkpoint.Member{}, false }
func (noFindings) Differs(uint32) bool                    { return false }

// life is a Store with one table, which has been read.
type life struct {
	*Store
	table snapshot.Table
}

func newLife() life {
	table := snapshot.Table{OID: 1, Schema: "s", Name: "a", Key: []string{"id"}}
	merger := snapshot.NewMerger(snapshot.Options{Readers: 1}, 1)
	schedule := snapshot.NewSchedule(merger, []snapshot.Table{table}, func(snapshot.Table) bool { return true })
	schedule.Set(table, checkpoint.TableProgress{State: checkpoint.TableDone})
	never := func(uint32) bool { return false }
	s := New(checkpoint.Checkpoint{
		LastPoll: checkpoint.CatalogPoll{LSN: 100},
		Members:  map[string]checkpoint.Member{"s.a": {OID: 1, Entries: []checkpoint.Entry{{Sends: "iudt"}}}},
	}, Options{Schedule: schedule, Warnings: &Warnings{}, Aside: never, Changing: never})
	s.Attach(noFindings{}, func(string, checkpoint.Member, bool) {})
	return life{s, table}
}

func TestEachTransitionSetsItsPhaseAlsoForARestart(t *testing.T) {
	l := newLife()
	found, waits := stale.Mark{Kind: stale.Found, Cause: CauseGap}, stale.Mark{Kind: stale.DeletesWait, Cause: CauseGap}
	for _, step := range []struct {
		name string
		do   func()
		want Phase
	}{
		{"a gap", func() { l.MarkDueAt("s.a", 1, NeedFor(stale.WhyReplaced), 110) }, AwaitsStream},
		{"a dismissal", func() { l.ClearStale("s.a") }, AwaitsStream},
		{"the stream lags", func() { l.TakeDue(109, time.Time{}) }, AwaitsStream},
		{"the stream has passed", func() { l.TakeDue(110, time.Time{}) }, Idle},
		{"a comparison", func() { l.BeginComparing(l.table, found, "found") }, Comparing},
		{"a pause", func() { l.Pause(l.table) }, Paused},
		{"its end", func() { l.Unpause("s.a") }, Comparing},
		{"the difference is sent", func() { l.EndComparing("s.a") }, Idle},
		{"deletes wait", func() { l.AwaitApproval(l.table, waits, "waits") }, AwaitsApproval},
		{"a sweep", func() { l.BeginRepair("s.a"); l.SetRepair("s.a", 1, &checkpoint.Repair{}) }, Sweeping},
		{"it is cancelled", func() { l.RepairCancelled("s.a"); l.SetRepair("s.a", 1, nil) }, AwaitsApproval},
		{"a finished repair", func() { l.BeginRepair("s.a"); l.RepairDone("s.a") }, Idle},
		{"a drop", func() { l.StoreProof("s.a", checkpoint.Member{OID: 1, Left: new(l.LastPoll())}) }, Left},
	} {
		step.do()
		stored := PhaseOf(l.Member("s.a"), checkpoint.TableProgress{})
		if got := l.Phase(l.table); got != step.want || stored != step.want {
			t.Fatalf("after %q the phase is %d, and the stored one %d, want %d", step.name, got, stored, step.want)
		}
	}
}

func TestATransitionEndsTheMarksThatItOutdates(t *testing.T) {
	l := newLife()
	l.MarkStale("s.a", 1, stale.Mark{Kind: stale.Approved, Cause: stale.ForWork}, "approved")
	l.BeginComparing(l.table, stale.Mark{Kind: stale.Doubt, Subject: stale.WhyRewritten}, "doubt")
	l.AwaitApproval(l.table, stale.Mark{Kind: stale.DeletesWait, Cause: CauseGap}, "first deletes")
	l.AwaitApproval(l.table, stale.Mark{Kind: stale.DeletesWait, Cause: CauseKey}, "second deletes")
	l.AwaitApproval(l.table, stale.Mark{Kind: stale.Undecided, Cause: CauseGap}, "undecided")
	if got, want := l.status.List(), []string{"doubt", "second deletes", "undecided"}; !slices.Equal(got, want) {
		t.Errorf("the status has %q, want %q", got, want)
	}
}
