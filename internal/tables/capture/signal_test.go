package capture

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// signalChange returns the insert of a signal.
func signalChange(kind, data string) *replication.Change {
	c := &replication.Change{Relation: &replication.Relation{}}
	for _, column := range [][2]string{{"at", "now"}, {"data", data}, {"type", kind}, {"id", "s"}} {
		c.Relation.Columns = append(c.Relation.Columns, replication.Column{Name: column[0]})
		c.New = append(c.New, replication.Value{Kind: replication.ValueText, Text: []byte(column[1])})
	}
	return c
}

// requestsOf returns the requests of a signal, and its problems.
func requestsOf(kind, data string) ([]checkpoint.Request, error) {
	s, err := ParseSignal(signalChange(kind, data))
	if err != nil {
		return nil, err
	}
	tables := []snapshot.Table{
		{Schema: "public", Name: "a"}, {Schema: "public", Name: "b"}, {Schema: "public", Name: "C (old"},
		{Schema: "public", Name: "outbox", Outbox: true},
	}
	reads, problems := s.Resolve(tables, func(t snapshot.Table, match func(schema, table string) bool) bool {
		return match(t.Schema, t.Name)
	})
	requests, err := s.Requests(reads, time.Now())
	return requests, errors.Join(append(problems, err)...)
}

func TestSignalsBecomeRequests(t *testing.T) {
	for _, c := range []struct{ kind, data, want, problem string }{
		{SignalExecute, `{"data-collections": ["public.*"], "type": "INCREMENTAL", "surrogate-key": "n",
			"additional-conditions": [{"data-collection": "public.B", "filter": "id > 1"}]}`,
			"[public.a public.C (old];[public.b]id > 1;", ""},
		{SignalExecute, `{"data-collections": ["\"public\".\"C (old\""]}`, "[public.C (old];", ""},
		{SignalExecute, `{"data-collections": ["public.a"], "additional-condition": "n = 1"}`, "[public.a]n = 1;", ""},
		{SignalExecute, `{"data-collections": ["public.a", "public.b"], "type": "blocking", "additional-conditions": [
			{"data-collection": "public.[ab]", "filter": "SELECT * FROM public.a WHERE n = 1"}]}`,
			"[public.a]n = 1;", "SELECT * FROM public.b WHERE"},
		{SignalExecute, `{"data-collections": ["public.a", "public.outbox"]}`, "[public.a];", "only outbox tables"},
		{SignalExecute, `{"data-collections": ["public.a"], "additional-conditions": [
			{"data-collection": "public.typo", "filter": "n = 1"}]}`, "", "applies to none"}, // not a read of all rows
		{SignalExecute, `{"data-collections": []}`, "", "names no table"},
		{SignalExecute, `{"data-collections": ["public.a"], "additional_conditions": []}`, "", "unknown field"},
		{SignalExecute, `{"data-collections": ["public.a"]} {}`, "", "text after"},
		{SignalExecute, `{"data-collections": ["public.a"], "additional-conditions": [{"filter": "x"}]}`, "", "needs a data-"},
		{SignalExecute, strings.Repeat(" ", maxData+1), "", "more than"},
		{"stop-snapshot", ``, "cancel[];", ""},
		{"stop-snapshot", `{"data-collections": ["public.b"]}`, "cancel[public.b];", ""},
		{"stop-snapshot", `{"data-collections": ["public.typo"]}`, "", "matches no"}, // not a stop of all
		{"pause-snapshot", `anything`, "pause[];", ""},
		{"resume-snapshot", ``, "resume[];", ""},
		{"execute_snapshot", `{}`, "", "unknown type"},
	} {
		requests, err := requestsOf(c.kind, c.data)
		got := ""
		for _, r := range requests {
			got += fmt.Sprintf("%s%v%s;", r.Action, r.Tables, r.Where)
		}
		if got != c.want || (err == nil) != (c.problem == "") || !strings.Contains(fmt.Sprint(err), c.problem) {
			t.Errorf("%s %.200s: got %q and %v, want %q and %q", c.kind, c.data, got, err, c.want, c.problem)
		}
	}
}

func TestAStopSignalEndsOnlyRequestedReads(t *testing.T) {
	stops, _ := requestsOf("stop-snapshot", "")
	reads, _ := requestsOf(SignalExecute, `{"data-collections": ["public.a"]}`)
	first, requested := checkpoint.TableProgress{}, checkpoint.TableProgress{Request: &reads[0]}
	repair := checkpoint.TableProgress{Request: &checkpoint.Request{ID: checkpoint.RereadPrefix + "1"}}
	if !Spares(stops[0], first) || !Spares(stops[0], repair) || Spares(stops[0], requested) ||
		Spares(checkpoint.NewControl(checkpoint.ActionCancel, nil, time.Now()), first) {
		t.Error("a signal spares first snapshots and repairs, and the command spares nothing")
	}
}

func TestARequestIsWrittenWithThePositionAfterItsSignal(t *testing.T) {
	var q SignalQueue
	q.Add(100, 2, []checkpoint.Request{{ID: "a"}})
	q.Add(100, 3, []checkpoint.Request{{ID: "b"}})
	if q.Due(100) || !q.Due(108) {
		t.Error("a request is due once its transaction has ended")
	}
	var written []checkpoint.Request
	for i, p := range []checkpoint.Position{
		{LSN: 90, CommitLSN: 100, Cut: checkpoint.Cut{CommitLSN: 100, Changes: 2}},
		{LSN: 90, CommitLSN: 100, Cut: checkpoint.Cut{CommitLSN: 100, Changes: 3}},
		{LSN: 108, CommitLSN: 100},
	} {
		cp := checkpoint.Checkpoint{Position: p}
		q.Checkpoint(&cp)
		if written = append(written, cp.NewRequests...); len(written) != i || q.Empty() {
			t.Fatalf("at %s: written %v, empty %t", p, written, q.Empty())
		}
	}
	if q.Loaded(written); !q.Empty() {
		t.Error("the queue is not empty after its requests were read back")
	}
}
