package snapshot

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Requests are taken in their order; one whose table is being read waits, and so does one
// that names a table which the catalog may not have shown yet. The offset in a checkpoint
// never passes one that waits.
func TestRequestsAreTakenInOrder(t *testing.T) {
	table := func(oid uint32, name string) Table {
		return Table{OID: oid, Schema: "public", Name: name, Key: []string{"id"}}
	}
	merger := NewMerger(Options{Readers: 1}, 1)
	published := []Table{table(1, "a"), table(2, "b"), {OID: 3, Schema: "public", Name: "heap", Whole: true}}
	q := NewRequests(NewSchedule(merger, published, nil), zerolog.Nop())
	merger.Add(table(1, "a"), checkpoint.TableProgress{State: checkpoint.TablePending})
	merger.Add(table(2, "b"), checkpoint.TableProgress{State: checkpoint.TableDone})
	ask := func(id string, tables ...string) checkpoint.Request {
		return checkpoint.Request{ID: id, Tables: tables}
	}
	offset := func() (int64, []string) {
		var cp checkpoint.Checkpoint
		q.Checkpoint(&cp)
		return cp.Requests, cp.AcceptedRequests
	}
	state := func(oid uint32) checkpoint.TableState {
		p, _ := merger.Known(oid)
		return p.State
	}

	q.Update(RequestBatch{Requests: []checkpoint.Request{ask("1", "public.b"), ask("2", "public.a"), ask("3", "public.b")}, From: 10, Next: 20})
	if at, taken := offset(); at != 10 || !slices.Equal(taken, []string{"1"}) {
		t.Errorf("offset %d, taken %v; the second waits for its table", at, taken)
	}
	if state(2) != checkpoint.TableWaiting {
		t.Errorf("b is %s, want waiting", state(2))
	}
	merger.Remove(1) // its first snapshot is over
	merger.Progress()
	q.Update(RequestBatch{})
	if at, taken := offset(); at != 10 || !slices.Equal(taken, []string{"2"}) {
		t.Errorf("offset %d, taken %v; the third waits for b", at, taken)
	}
	merger.Remove(2)
	merger.Progress()
	q.Update(RequestBatch{})
	if at, taken := offset(); at != 20 || !slices.Equal(taken, []string{"3"}) {
		t.Errorf("offset %d, taken %v; nothing waits any more", at, taken)
	}

	// An unknown table may have just been created.
	q.Update(RequestBatch{Requests: []checkpoint.Request{ask("4", "public.new")}, From: 20, Next: 30})
	for range 3 {
		if at, taken := offset(); at != 20 || len(taken) > 0 {
			t.Fatalf("offset %d, taken %v before the catalog was polled three times", at, taken)
		}
		q.CatalogPolled(nil)
		q.Update(RequestBatch{})
	}
	if at, taken := offset(); at != 30 || !slices.Equal(taken, []string{"4"}) {
		t.Errorf("offset %d, taken %v; it is not captured, and nobody waits for it for ever", at, taken)
	}

	// A truncate would take the rows outside of the condition along.
	part := ask("5", "public.heap")
	part.Where = "a > 1"
	q.Update(RequestBatch{Requests: []checkpoint.Request{part}, From: 30, Next: 40})
	if _, known := merger.Known(3); known {
		t.Error("a part of a table that is read whole was taken over")
	}
}

func TestARequestWaitsForALockedTableAndBlocksNoOther(t *testing.T) {
	old, locked := Table{OID: 1, Schema: "s", Name: "old"}, Table{OID: 2, Schema: "s", Name: "locked"}
	schedule := NewSchedule(NewMerger(Options{Readers: 1}, 1), []Table{old}, nil)
	q := NewRequests(schedule, zerolog.Nop())
	q.Update(RequestBatch{From: 10, Next: 20, Requests: []checkpoint.Request{
		{ID: "1", Tables: []string{"s.locked"}}, {ID: "2", Tables: []string{"s.old"}},
	}})
	for range 5 {
		q.CatalogPolled([]replication.PublishedTable{{Schema: "s", Name: "locked"}})
		q.Update(RequestBatch{})
	}
	var cp checkpoint.Checkpoint
	if q.Checkpoint(&cp); cp.Requests != 10 || !slices.Equal(cp.AcceptedRequests, []string{"2"}) {
		t.Errorf("offset %d, taken %v; only the first should wait", cp.Requests, cp.AcceptedRequests)
	}
	schedule.Published = []Table{old, locked}
	if q.Update(RequestBatch{}); !schedule.Unfinished(locked.OID) {
		t.Error("the table is not read once it is published")
	}
}

func TestATablesProgressDoesNotListTheOtherTablesOfItsRequest(t *testing.T) {
	s := NewSchedule(NewMerger(Options{Readers: 1}, 1), nil, nil)
	s.Read(Table{OID: 1, Schema: "s", Name: "a"}, checkpoint.Request{Tables: []string{"s.a", "s.b"}})
	if p, _ := s.Progress(1); !slices.Equal(p.Request.Tables, []string{"s.a"}) {
		t.Errorf("the progress of s.a lists %v", p.Request.Tables)
	}
}

func TestAPauseCoversEarlierRequestsAndBlocksNoOtherTable(t *testing.T) {
	m := NewMerger(Options{Readers: 1}, 1)
	tables := []Table{{OID: 1, Schema: "s", Name: "a"}, {OID: 2, Schema: "s", Name: "b"}, {OID: 3, Schema: "s", Name: "c"}}
	q := NewRequests(NewSchedule(m, tables, nil), zerolog.Nop())
	ask := func(table string) checkpoint.Request { return checkpoint.Request{ID: "1", Tables: []string{table}} }
	now := time.Now()
	list := []checkpoint.Request{ask("s.a"), ask("s.a"), ask("s.b"), checkpoint.NewControl(checkpoint.ActionPause, nil, now), ask("s.c")}
	q.Dispatch(RequestBatch{Requests: list, From: 10, Next: 20}, func(checkpoint.Request) bool {
		return m.Suspend(1, now) || m.Suspend(2, now) || m.Suspend(3, now)
	})
	var cp checkpoint.Checkpoint
	q.Checkpoint(&cp)
	if p := m.Progress(); len(p) != 3 || !p[1].Paused || !p[2].Paused || p[3].Paused || cp.Requests != 10 {
		t.Errorf("offset %d, progress %+v", cp.Requests, p)
	}
}

func TestTheRateOfASecondSnapshotCountsOnlyItsRows(t *testing.T) {
	m := NewMerger(Options{Readers: 1}, 1)
	var s *Status
	gauge := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tables"}, []string{"state"})
	r := NewReporter(m, gauge, func(now *Status) { s = now }, zerolog.Nop())
	m.Add(Table{OID: 1}, checkpoint.TableProgress{State: checkpoint.TableDone, Rows: 5000})
	r.Idle(time.Unix(0, 0))
	for i := range int64(3) {
		m.Add(Table{OID: 1}, checkpoint.TableProgress{State: checkpoint.TableReading, Rows: 100 * i})
		r.Reading(time.Unix(60+i, 0))
	}
	if s.Rate != 100 {
		t.Errorf("%v rows/s, want 100", s.Rate)
	}
}

func TestARereadStartsAtZeroAndEndsInTheLogWithoutRows(t *testing.T) {
	m := NewMerger(Options{Readers: 1}, 1)
	var parts []float64
	var log strings.Builder
	gauge := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tables"}, []string{"state"})
	r := NewReporter(m, gauge, func(s *Status) { parts = append(parts, s.Part) }, zerolog.New(&log))
	set := func(oid uint32, state checkpoint.TableState, rows int64) {
		m.Add(Table{OID: oid, Estimate: -1}, checkpoint.TableProgress{State: state, Rows: rows})
	}
	set(1, checkpoint.TableDone, 5000)
	r.Idle(time.Unix(0, 0))
	set(2, checkpoint.TableReading, 0)
	set(3, checkpoint.TableReading, 0)
	r.Reading(time.Unix(10, 0))
	set(2, checkpoint.TableDone, 0)
	r.Reading(time.Unix(20, 0))
	set(3, checkpoint.TableDone, 0)
	r.Idle(time.Unix(30, 0))
	if !slices.Equal(parts, []float64{1, 0, 0.5, 1}) || strings.Count(log.String(), "snapshot done") != 1 {
		t.Errorf("parts %v, log:\n%s", parts, &log)
	}
}

func TestAControlReachesARequestThatWaitsBehindAnotherTable(t *testing.T) {
	tables := []Table{{OID: 1, Schema: "s", Name: "a"}, {OID: 2, Schema: "s", Name: "b"}, {OID: 3, Schema: "s", Name: "c"}}
	ask := func(id string, tables ...string) checkpoint.Request {
		return checkpoint.Request{ID: id, Tables: tables}
	}
	for name, c := range map[string]struct {
		action   checkpoint.Action
		blocked  []string
		accepted []string
	}{
		"pause":                 {checkpoint.ActionPause, []string{"s.a"}, []string{"1", "control", "4"}},
		"cancel":                {checkpoint.ActionCancel, []string{"s.a"}, []string{"1", "control", "4", "5"}},
		"order within a table":  {checkpoint.ActionCancel, []string{"s.a", "s.b"}, []string{"1", "control"}},
		"resume starts nothing": {checkpoint.ActionResume, []string{"s.a"}, []string{"1", "control"}},
	} {
		m := NewMerger(Options{Readers: 1}, 1)
		q := NewRequests(NewSchedule(m, tables, nil), zerolog.Nop())
		list := []checkpoint.Request{
			ask("1", "s.a"), ask("2", c.blocked...), ask("3", "s.c"), ask("4", "s.b"), ask("5", "s.b"),
			{ID: "control", Action: c.action, Tables: []string{"s.b"}},
		}
		q.Dispatch(RequestBatch{Requests: list, From: 10, Next: 20}, func(r checkpoint.Request) bool {
			if r.Action == checkpoint.ActionCancel {
				return m.Cancel(2)
			}
			return m.Suspend(2, time.Now())
		})
		var cp checkpoint.Checkpoint
		q.Checkpoint(&cp)
		if !slices.Equal(cp.AcceptedRequests, c.accepted) || cp.Requests != 10 {
			t.Errorf("%s: offset %d, accepted %v, want %v", name, cp.Requests, cp.AcceptedRequests, c.accepted)
		}
		if p, started := m.Known(2); started && !p.Paused && !p.Cancelled {
			t.Errorf("%s: s.b is read: %+v", name, p)
		}
	}
}
