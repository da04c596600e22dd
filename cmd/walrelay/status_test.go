package main

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/relay/polling"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/snapshot"
)

func TestTheStatusFitsOneScreen(t *testing.T) {
	now := time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC)
	oldest, left := now.Add(-6*time.Hour), 90.0
	for _, tt := range []struct {
		name string
		s    statusOutput
		want []string
	}{
		{"behind, and reading tables", statusOutput{Status: relay.Status{
			Name: "shop", Phase: connector.PhaseStreaming, Since: now.Add(-3 * time.Hour), Slot: "walrelay_shop", Position: "0/1A2B3C8", Confirmed: "0/1A2B300",
			LagBytes: 5 << 20, LagSeconds: 7.25, CatchUp: relay.Seconds(math.Inf(1)), Consumed: 1 << 20, Produced: 1536 << 10, RecordRate: 1234.4,
			RetainedWAL: 6 << 20, Transactions: 12, Records: 34,
			Replay: &anchor.Status{Slot: "walrelay_shop_anchor", OldestLSN: "0/16B3748", OldestTime: &oldest, Retained: 1 << 30},
			Snapshot: &snapshot.Status{Done: 1, Total: 3, Rows: 700, Estimate: 2000, Rate: 99.6, Left: &left, WaitingFor: "Kafka", Tables: map[string]snapshot.TableStatus{
				"public.a": {State: "done", Rows: 100, Estimate: 100}, "public.b": {State: "reading", Rows: 600, Estimate: 1900}, "public.c": {State: "waiting"},
			}},
			WaitingFor: []string{"xid 771 of psql"},
			Report: problem.NewReport([]problem.Problem{
				{Code: problem.Other, Text: "Kafka has not accepted a batch for 7s"},
				{Code: problem.Other, Text: "table public.k has no key", Warning: true},
			}),
		}}, []string{
			"shop         NOT OK: streaming for 3.0 h",
			"problem      Kafka has not accepted a batch for 7s",
			"warning      table public.k has no key",
			"lag          5 MiB, 7.2 s; caught up: never at these rates",
			"rates        1.5 MiB/s of WAL written, 1 MiB/s delivered, 1234 records/s",
			"position     0/1A2B3C8 in Kafka, 0/1A2B300 confirmed to PostgreSQL",
			"delivered    34 records, 12 transactions since the start",
			"slot         walrelay_shop retains 6 MiB of WAL",
			"replay       back to 0/16B3748 (2026-12-01T03:00:00Z); walrelay_shop_anchor retains 1 GiB of WAL",
			"snapshot     1 of 3 tables read, 700 of about 2000 rows, 100 rows/s, 90 s left; waiting for: Kafka",
			"             public.b: reading, 600 of about 1900 rows",
			"             public.c: waiting, 0 of about 0 rows",
			"waiting for  xid 771 of psql",
		}},
		{"without a connection", statusOutput{Status: relay.Status{Name: "shop", Phase: connector.PhaseRetrying, Since: now.Add(-8 * time.Second), LagSeconds: 9, CatchUp: relay.Seconds(math.Inf(1))}}, []string{
			"shop       NOT OK: retrying for 8.0 s",
			"lag        unknown: nothing is being delivered; committed changes have waited for at most 9.0 s",
			"delivered  0 records, 0 transactions since the start",
		}},
		{"behind another instance", statusOutput{Status: relay.Status{Name: "shop", Phase: connector.PhaseStandby}}, []string{
			"shop       ok: standby",
			"lag        reported by the streaming instance",
			"delivered  0 records, 0 transactions since the start",
		}},
		{"dead letters", statusOutput{Status: relay.Status{Phase: connector.PhaseStandby, Records: 5, DeadLetters: 2}}, []string{
			"walrelay      needs attention: standby",
			"lag           reported by the streaming instance",
			"delivered     5 records, 0 transactions since the start",
			"dead letters  2 since the start; see https://github.com/walrelay/walrelay/blob/main/docs/runbook.md#walrelaydeadletters",
		}},
		{"stopped", statusOutput{Status: relay.Status{Name: "shop", Phase: connector.PhaseStopped, Slot: "walrelay_shop", Position: "0/10", Confirmed: "0/10", LagBytes: 2048, RetainedWAL: 4096}}, []string{
			"shop      NOT OK: stopped",
			"lag       2 KiB",
			"position  0/10 in Kafka, 0/10 confirmed to PostgreSQL",
			"slot      walrelay_shop retains 4 KiB of WAL",
		}},
		{"polling", statusOutput{Mode: "polling", Status: relay.Status{Phase: "polling", Since: now.Add(-50 * time.Hour), LagSeconds: 3, Records: 5},
			Outbox: []polling.TableStatus{{Table: "public.outbox", Pending: 4, OldestSeconds: 3}}}, []string{
			"walrelay   ok: polling for 2.1 days",
			"lag        3.0 s (oldest pending row)",
			"published  5 records since the start",
			"outbox     public.outbox: 4 rows pending, the oldest for 3.0 s",
		}},
	} {
		var out strings.Builder
		if err := tt.s.write(&out, now); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(tt.want, strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

func TestWhereStatusAsks(t *testing.T) {
	for _, tt := range []struct{ listen, addr, want string }{
		{"127.0.0.1:8642", "", "http://127.0.0.1:8642"},
		{":9000", "", "http://127.0.0.1:9000"},
		{"0.0.0.0:9000", "", "http://127.0.0.1:9000"},
		{"[::]:9000", "", "http://127.0.0.1:9000"},
		{"[::1]:9000", "", "http://[::1]:9000"},
		{"walrelay.internal:9000", "", "http://walrelay.internal:9000"},
		{"", "db1:8642", "http://db1:8642"},
		{"", "https://db1/shop/", "https://db1/shop"},
		{"", "", ""},
		{"", "ftp://db1", ""},
		{"", "http://", ""},
	} {
		got, err := adminURL(tt.addr, tt.listen)
		if got != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("listen %q, --addr %q: %q, %v; want %q", tt.listen, tt.addr, got, err, tt.want)
		}
	}
}

// Two connectors of one host may have the same address: the one that has it is not the other.
func TestStatusIsOfTheConnectorThatWasAskedFor(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"name":"shop","phase":"streaming"}`) // the test sees what arrives
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "walrelay.yaml")
	for _, tt := range []struct {
		name, addr string
		fails      bool
	}{{"shop", "", false}, {"billing", "", true}, {"billing", server.URL, false}} {
		text := "name: " + tt.name + "\nsource: {dsn: 'postgres://127.0.0.1:1/x', mode: polling}\nkafka: {brokers: ['127.0.0.1:1']}\n" +
			"outbox: [{table: public.outbox, after: mark}]\nadmin: {listen: '" + strings.TrimPrefix(server.URL, "http://") + "'}\n"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, output := range []string{"text", "json"} {
			var out strings.Builder
			a := &app{env: os.LookupEnv, stdout: &out, stderr: io.Discard, configFile: file}
			f := statusFlags{}
			f.output.value = output
			err := a.status(t.Context(), f, tt.addr)
			if tt.fails && (err == nil || !strings.Contains(err.Error(), "connector shop, not billing") || out.Len() > 0) ||
				!tt.fails && (err != nil || !strings.Contains(out.String(), "shop")) {
				t.Errorf("%s at %q as %s: %v, %q", tt.name, tt.addr, output, err, out.String())
			}
		}
	}
}

func TestTheStatusDoesNotGrowWithTheTables(t *testing.T) {
	var s statusOutput
	for i := range 500 {
		table := fmt.Sprint("public.t", i)
		s.SetAside = append(s.SetAside, survey.SetAside{Table: table, Reason: "it has no key", Remedy: "add one"})
		s.Audit = append(s.Audit, audit.TableStatus{Table: table, Summary: "not compared yet"})
	}
	s.Audit[0].Differences, s.Audit[0].Summary = map[string]int64{"missing": 1}, "differs: missing 1"
	s.Describe(nil, time.Now())
	var out strings.Builder
	if err := s.write(&out, time.Now()); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"set aside  public.t0: it has no key",
		"           impact: its changes do not arrive",
		"           fix: add one",
		"           see: " + problem.RunbookURL + "walrelaytablessetaside",
		"           the same for 499 more: public.t1, public.t2, public.t3, public.t4, public.t5, public.t6, public.t7, public.t8 and 491 more",
		"audit      public.t0: differs: missing 1",
		"           impact: consumers have wrong rows",
		"           see: " + problem.RunbookURL + "walrelayauditdifferences",
		"lag        unknown: nothing is being delivered; committed changes have waited for at most 0.0 s",
		"delivered  0 records, 0 transactions since the start",
		"audit      0 of 500 tables compared and equal, 1 different, 499 not compared yet",
		"",
	}
	if diff := cmp.Diff(want, strings.Split(out.String(), "\n")[1:]); diff != "" {
		t.Error(diff)
	}
}

func TestATableNameCannotControlTheTerminal(t *testing.T) {
	report := problem.NewReport(problem.Warnings(problem.Other, "t\x1b[2J\nproblem"))
	s := statusOutput{Status: relay.Status{Report: report}}
	var out strings.Builder
	if err := s.write(&out, time.Now()); err != nil || !strings.Contains(out.String(), `t\u001b[2J\u000aproblem`) {
		t.Errorf("%q: %v", out.String(), err)
	}
}

func TestTheStatusShowsNotesIfThereIsNothingElse(t *testing.T) {
	report := problem.NewReport(problem.ID("insync-replicas-one").Warnings("a risk"))
	s := statusOutput{Status: relay.Status{Report: report}}
	var out strings.Builder
	if err := s.write(&out, time.Now()); err != nil || !strings.Contains(out.String(), "a risk") {
		t.Errorf("%q: %v", out.String(), err)
	}
}

func TestStatusPredictsNoCatchUpDuringASnapshot(t *testing.T) {
	s := statusOutput{Status: relay.Status{CatchUp: relay.Seconds(math.Inf(1)), Snapshot: &snapshot.Status{Done: 1, Total: 2}}}
	during := s.caughtUp()
	s.Snapshot.Done = 2
	if got := s.caughtUp(); got != "not measured yet" {
		t.Errorf("before the first sample: %s", got)
	}
	s.LagBytes = 1
	if after := s.caughtUp(); during != "not known during the snapshot" || after != "never at these rates" {
		t.Errorf("during the snapshot: %s; after it: %s", during, after)
	}
}
