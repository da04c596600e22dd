package relay

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const quotesRow = `ERROR: invalid input syntax for type integer: "ada" (SQLSTATE 22P02)`

func showsAda(t *testing.T, s Status) bool {
	t.Helper()
	body, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Contains(string(body), "ada")
}

func TestProblemsShowValuesOnlyBehindAToken(t *testing.T) {
	event := &undelivered.WaitError{FailedEvent: extras.FailedEvent{Outbox: "t", ID: "ada", Detail: `topic name "ada lovelace"`}}
	for _, hide := range []bool{false, true} {
		r := New(Options{Spec: connector.Spec{HideValues: hide}})
		r.status.event.Set(event, replication.WAL{}, time.Now())
		r.status.setProblem(connector.Describe(event))
		r.status.setMarkProblem(quotesRow)
		s := r.Status(problem.Warnings(problem.Incident, `signal "ada" was rejected`)...)
		if showsAda(t, s) == hide {
			t.Errorf("hide is %t: %+v", hide, s)
		}
	}
}

func TestTheOtherFieldsOfTheStatusLoseTheirValues(t *testing.T) {
	counts, examples := map[string]int64{"missing": 1}, []audit.Example{{Key: `{"name":"ada"}`}}
	shared := &snapshot.Status{Tables: map[string]snapshot.TableStatus{"t": {Stall: quotesRow}}}
	s := Status{
		Snapshot: shared, SetAside: []survey.SetAside{{Table: "t", Reason: quotesRow}},
		Audit: []audit.TableStatus{
			{Differences: counts, Examples: examples, Summary: "such as ada"},
			{Repaired: &audit.Repaired{Differences: counts, Examples: examples}, Problem: quotesRow},
		},
	}
	s.hideValues(time.Now())
	s.Describe(nil, time.Now())
	if showsAda(t, s) || s.Audit[0].Summary != "differs: missing 1" || shared.Tables["t"].Stall != quotesRow {
		t.Errorf("got %+v", s)
	}
}
