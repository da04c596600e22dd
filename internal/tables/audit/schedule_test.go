package audit

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

const day = 24 * time.Hour

func newDailyBed(t *testing.T) *bed {
	b := newBed(t)
	b.period, b.limit = day, 10
	b.restart()
	return b
}

// end ends the running comparison with r, and lets the polls pass that hold a difference.
func (b *bed) end(r Result) {
	job := b.job
	r.Began = b.now
	b.result, b.job = r, nil
	job(b.t.Context())()
	b.step()
	b.step()
}

func (b *bed) expectAfterRestart(d time.Duration, compares bool) {
	b.t.Helper()
	b.now, b.job = b.now.Add(d), nil
	if b.restart(); (b.job != nil) != compares {
		b.t.Fatalf("after %s, want a comparison: %t; the state is %s", d, compares, b.stored)
	}
}

func TestRestartsNeitherRepeatNorStarveADailyAudit(t *testing.T) {
	b := newDailyBed(t)
	proved := b.now
	b.end(Result{})
	b.expectAfterRestart(day-time.Hour, false)
	b.expectAfterRestart(time.Hour, true)
	b.expectAfterRestart(time.Second, true) // it was interrupted
	b.end(Result{Gap: fold.Expired})
	b.expectAfterRestart(0, false)
	if s := b.o.Board.Status(b.now)[0]; !s.proved.Equal(proved) || !s.due.Equal(b.now.Add(day)) {
		t.Errorf("an incomplete comparison must move only the due time: %+v", s)
	}
	b.Request(b.Tables()[0])
	b.expectAfterRestart(0, true)
}

func TestWhatIsAboveTheLimitIsLeftOutWithoutAWarning(t *testing.T) {
	b := newDailyBed(t)
	b.end(Result{Problem: "large", Searched: Searched{TooLarge: true}})
	if found := Problems(b.o.Board.Status(b.now)); len(found) > 0 || b.tasks[0].Limit != 10 {
		t.Errorf("%v after %+v", found, b.tasks)
	}
	b.expectAfterRestart(time.Hour, false)
	b.expect("not compared: the table is above")
	if line := Progress(b.o.Board.Status(b.now), b.now); !strings.Contains(line, b.Tables()[0].String()) {
		t.Errorf("the status does not name the table: %s", line)
	}
	b.rows = 11
	b.expectAfterRestart(day, false)
	b.Request(b.Tables()[0])
	b.expectAfterRestart(0, true)
}

func TestADailyAuditWarnsOnlyOfWhatLasts(t *testing.T) {
	b := newDailyBed(t)
	for range quietFailures + 1 {
		b.expect("not compared yet")
		b.end(Result{Problem: "locked"})
	}
	b.expect("not compared: locked")
	b.now = b.now.Add(retryFailed)
	b.step()
	b.end(missing(3))
	b.expectAfterRestart(time.Hour, false)
	b.readAt++
	b.step()
	b.end(Result{})
	b.expect("compared and equal")
}

func TestSmallTablesComeFirstUnlessOneStarves(t *testing.T) {
	b := newDailyBed(t)
	tried := func(rows int64, ago time.Duration) *table {
		return &table{def: snapshot.Table{Estimate: rows}, state: tablestate.AuditState{Tried: b.now.Add(-ago)}}
	}
	if !slices.IsSortedFunc([]*table{tried(900, 3*day), tried(1, day), tried(500, day+time.Hour)}, b.compareTurns) {
		t.Error("want the starving table, the small one, and the large one")
	}
}

func (b *bed) endWithCost(c Cost) {
	*b.table(b.Tables()[0]).task.Cost = c
	b.end(Result{})
}

func TestALongTopicIsReadNoMoreThanByOneConsumer(t *testing.T) {
	for cost, rest := range map[Cost]time.Duration{
		{Records: 10}:               day,
		{Records: 700, Recent: 100}: 7 * day,
		{Records: 30}:               3 * day,
		{Records: 1 << 50}:          maxRest,
	} {
		b := newDailyBed(t)
		b.endWithCost(cost)
		b.expect("compared and equal")
		b.expectAfterRestart(rest-time.Hour, false)
		if due := b.o.Board.Status(b.now)[0].due; due.Before(b.now) {
			t.Errorf("after %+v, the audit seems overdue since %s", cost, due)
		}
		b.expectAfterRestart(time.Hour, true)
	}
}

func TestARequestEndsTheRestOfALongTopicButADroppedPartitionDoesNot(t *testing.T) {
	b := newDailyBed(t)
	b.endWithCost(Cost{Records: 70})
	b.KeepPartition(b.Tables()[0], b.now, false)
	b.expectAfterRestart(day, false)
	b.Request(b.Tables()[0])
	b.expectAfterRestart(0, true)
}

func TestTheRowsOfItsTablesLimitAJob(t *testing.T) {
	for rows, want := range map[int64]int{-1: 2000, 1: 2000, smallTable - 1: batchTables, smallTable: 1} {
		if got := Batch(slices.Repeat([]int64{rows}, 5000), func(n int64) int64 { return n }); len(got) != want {
			t.Errorf("a job takes %d tables of %d rows, want %d", len(got), rows, want)
		}
	}
}
