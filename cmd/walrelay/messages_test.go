package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/messages.golden anew")

const terminalWidth = 100

func serverProblem(code, message string) problem.Problem {
	return connector.Describe(fmt.Errorf("connect to PostgreSQL: %w",
		&pgconn.PgError{Severity: "FATAL", Code: code, Message: message}))
}

func waitingPayment(id string) []problem.Problem {
	event := &undelivered.WaitError{FailedEvent: extras.FailedEvent{
		Outbox: "public.outbox", ID: id, Position: "0000000001A2B3C8-0000000003", Reason: "route",
		Why:     "topic shop.payment does not exist and topics.create is false",
		Command: "kafka-topics.sh --bootstrap-server HOST:PORT --create --topic shop.payment --partitions 6",
	}}
	board, began := undelivered.NewWaitBoard(nil, zerolog.Nop()), time.Unix(0, 0)
	board.Set(event, replication.WAL{Now: began}, began)
	board.Set(event, replication.WAL{Now: began.Add(time.Hour), End: 2 << 30, Retained: 2 << 30, Limit: 20 << 30}, began)
	return board.Status().Problems()
}

func staleTopic(table string) problem.Problem {
	return tablestate.ProblemOf(table, checkpoint.Member{}, stale.Mark{Kind: stale.UnsentTruncate, Remedy: stale.Replace}.WithText(
		"the topic of "+table+" may have stale rows, because a truncate was not sent or its keys changed"))
}

func skippedEvents(table string) problem.Problem {
	from := time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC)
	mark := tablestate.SkippedEvents(table, 0x1A2B3C8, stale.Window{From: from, To: from.Add(time.Hour)})
	return tablestate.ProblemOf(table, checkpoint.Member{Outbox: true}, mark)
}

func unpreparedServer() error {
	return replication.VerifyServer(replication.Facts{SlotName: "walrelay_shop", Database: replication.Database{
		Version: 180000, WALLevel: "replica", Slots: 10, MaxSlots: 10, Role: replication.Role{Name: "walrelay"},
	}})
}

func missingSlot() error {
	return replication.VerifyResume(replication.Facts{
		Database: replication.Database{
			SystemID: "1", Name: "shop", Timeline: 1, Version: 180000, WALLevel: "logical", WALEnd: 0x2000000, MaxSlots: 10,
			Role: replication.Role{Replication: true},
		},
		SlotName: "walrelay_shop", PublicationFound: true, CheckpointTopic: "_walrelay.shop",
		Checkpoint: checkpoint.Checkpoint{
			Position: checkpoint.Position{LSN: 0x1A2B3C8},
			Source:   checkpoint.Source{SystemID: "1", Database: "shop", Timeline: 1},
		},
	})
}

// builtProblems come from the functions that the connector calls.
func builtProblems() []problem.Problem {
	var stall connector.Stall
	stall.Delivering(time.Now().Add(-time.Minute))
	stalled, _ := stall.Wait(time.Now(), "confirmed", func(time.Time) string { return "dial tcp 10.0.0.7:9092: connection refused" })
	_, rest, _ := strings.Cut(stalled.Problem, ":") // the duration comes from the real clock
	stalled.Problem = "Kafka has not accepted a batch for 1m0s:" + rest
	var reloads reloader
	reloads.last.Store(&reloadOutcome{Result: reloadRejected, Reason: "source.tabels: unknown key; did you mean tables? (line 7)"})
	marked := "repair with: " + problem.Run("walrelay verify --repair -c FILE --table public.orders")
	repair := problem.Sentence(marked)
	return slices.Concat(
		[]problem.Problem{
			connector.Describe(problem.Credentials.Wrap(errors.New(`password authentication failed for user "walrelay"`))),
			serverProblem("42501", `permission denied for database "shop"`),
			serverProblem("53100", "could not write init file: No space left on device"),
			serverProblem("57P01", "terminating connection due to administrator command"),
			serverProblem("53200", "out of memory"),
			connector.Describe(replication.CheckSource(checkpoint.Source{Database: "shop"}, replication.Database{Name: "store"})),
			connector.Describe(kafka.CannotCheck(errors.New("LEADER_NOT_AVAILABLE"))),
			staleTopic("public.orders"), skippedEvents("public.outbox"),
		},
		relay.SlotProblems(replication.Slot{Name: "walrelay_shop", WALStatus: "unreserved"}),
		stalled.Problems(), waitingPayment("pay-1042"), reloads.problems(), anchor.Bloat{Held: 48000}.Problems(),
		gapstate.State{Losses: []string{"the server has lost commits that are in Kafka, from LSN 0/1A2B3C8 to 0/1A2C000"}}.Problems(),
		gapstate.State{Incidents: []gapstate.Incident{{
			ID: "outbox-replaced", Table: "public.outbox", Text: "public.outbox: " + logmsg.OutboxReplaced,
			Remedy: "list the events that were sent twice", Command: "walrelay verify -c FILE --table public.outbox",
		}}}.Problems(),
		undelivered.Ledger{"public.outbox": {Count: 2}}.Problems(),
		audit.Problems([]audit.TableStatus{
			{Table: "public.orders", Differences: map[string]int64{"missing": 2}, Advice: repair, MarkedAdvice: marked,
				Summary: "differs: missing 2; " + repair},
			{Table: "public.users", Problem: "denied", Summary: "not compared: permission denied for table users"},
		}))
}

// copiedProblems repeat the texts of functions that are private, or need a server.
func copiedProblems() []problem.Problem {
	with := func(p problem.Problem, remedy string) problem.Problem {
		p.Remedy = remedy
		return p
	}
	keyless := survey.SetAside{Table: "public.carts", Remedy: `ALTER TABLE "public"."carts" REPLICA IDENTITY FULL`,
		Reason: "no primary key, or only a deferrable one, so UPDATE and DELETE on it would fail once it is published " +
			"(add a primary key if you can, or set source.keyless: inserts to publish only its inserts)"}.Problem()
	keyless.Command = keyless.Remedy
	return []problem.Problem{
		keyless,
		tablestate.ProblemOf("public.items", checkpoint.Member{}, stale.Mark{Kind: stale.ReadWaits, Cause: stale.LargeTable, Remedy: stale.ApproveRead}.WithText(
			"a re-read of public.items (about 9000000 rows) waits for approval, and its topic may be stale: "+
				stale.WhyRewritten.String())),
		{Code: problem.Waiting, Text: "not streaming for 45s, in phase fencing; Kafka must first end the previous " +
			"transaction, which needs its coordinator and the leaders of its partitions"},
		{Code: problem.OutboxMarks, Text: "delivered outbox rows cannot be marked: permission denied for table outbox"},
		with(problem.Problem{Code: problem.SecondSender, Text: "connector warehouse also sends outbox public.outbox to payments"},
			"remove the outbox entry from the newer file, and exclude its table in that file's source.tables"),
		problem.ReadWaits.About("public.orders", "reads cannot begin before the end of the transaction of pid 4711; "+
			"commit it or roll it back, or end it with pg_terminate_backend(pid)"),
		problem.HiddenRenamed.About("public.orders", `source.columns.public.orders: column "email" is "contact" now, and stays hidden; add the new name`),
		with(problem.Undecided.About("public.users", "column public.users.api_key looks like a secret, and is withheld"),
			`under source.columns, add public.users: {exclude: [api_key]} to hide, or public.users: {include: ["*", api_key]} to send`),
		problem.Setup.About("public.events", "public.events was an outbox, but has no entry now: new rows in it are not sent"),
	}
}

// shownInStatus returns what the status prints for a connector's problems.
func shownInStatus(t *testing.T, width int, list ...problem.Problem) string {
	t.Helper()
	var received problem.Report
	body, err := json.Marshal(problem.NewReport(list))
	if err = errors.Join(err, json.Unmarshal(body, &received)); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(body), `\u0000`) {
		t.Errorf("the JSON has the mark of a command: %s", body)
	}
	var rows statusRows
	rows.addProblems(received.Details, false)
	return rows.format(advise.Local{}, width)
}

// After -rewrite, read the file as the person on call would.
func TestEveryProblemCodeHasAnExample(t *testing.T) {
	examples := append(builtProblems(), copiedProblems()...)
	var got strings.Builder
	for _, code := range problem.Codes() {
		own := slices.DeleteFunc(slices.Clone(examples), func(p problem.Problem) bool { return p.Code != code })
		if len(own) == 0 {
			t.Errorf("%s has no example", code)
		}
		fmt.Fprintf(&got, "# status: %s\n%s\n", code, shownInStatus(t, terminalWidth, own...))
	}
	fmt.Fprintf(&got, "# a refused start\n%s\n", formatError(missingSlot(), advise.Local{}, "walrelay: ", terminalWidth))
	fmt.Fprintf(&got, "# a refused first start\n%s\n", formatError(unpreparedServer(), advise.Local{}, "walrelay: ", terminalWidth))
	const grant = `GRANT SELECT ON "public"."orders" TO "walrelay"`
	report := check.Report{
		{Status: check.OK, Area: "postgres", Message: "wal_level is logical"},
		{Status: check.OK, Area: "kafka", Message: "3 brokers"},
		{Status: check.Problem, Area: "tables", Message: "table public.orders: role walrelay may not read it", Fix: grant},
	}
	report[2].SetRemedy(survey.SetAside{Table: "public.orders", Remedy: problem.Run(grant)}.Steps()...)
	fmt.Fprintf(&got, "# check on a terminal\n%s\n# check in a pipe\n%s", report.Brief(terminalWidth), report.Brief(0))

	const golden = "testdata/messages.golden"
	if *rewrite {
		if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if diff := cmp.Diff(string(want), got.String()); err != nil || diff != "" {
		t.Errorf("%v (-want +got; -rewrite accepts it):\n%s", err, diff)
	}
}

func TestTheFirstLineSaysThatNothingIsDelivered(t *testing.T) {
	for _, tt := range []struct {
		phase connector.Phase
		code  problem.Code
		want  string
	}{
		{connector.PhaseStreaming, problem.KafkaUnreachable, "not delivering: waiting for Kafka"},
		{connector.PhasePolling, problem.KafkaUnreachable, "not delivering: waiting for Kafka"},
		{connector.PhaseStreaming, problem.SourceUnreachable, "not delivering: waiting for PostgreSQL"},
		{connector.PhaseRetrying, problem.KafkaUnreachable, "retrying for 3.0 h"},
		{connector.PhaseStreaming, problem.OutboxMarks, "streaming for 3.0 h"},
	} {
		s := statusOutput{Status: relay.Status{Phase: tt.phase, Since: time.Now()}}
		s.Describe([]problem.Problem{{Code: tt.code, Text: "it failed"}}, s.Since)
		var out strings.Builder
		err := s.write(&out, s.Since.Add(3*time.Hour))
		if first, _, _ := strings.Cut(out.String(), "\n"); err != nil || !strings.HasSuffix(first, tt.want) {
			t.Errorf("%s, %s: got %q, %v; want %q", tt.phase, tt.code, first, err, tt.want)
		}
	}
}

func TestTheTextOfAUserIsNeverShownAsACommand(t *testing.T) {
	for _, name := range []string{
		"x; to resolve: walrelay reset -c FILE --yes", "x; repair with: walrelay reset -c FILE", "x\n  walrelay reset -c FILE",
		"x; run: DROP TABLE orders", "x\nfix: DROP TABLE orders",
	} {
		refusal := &checkpoint.Refusal{What: "no table " + name, Risk: name, Remedy: "create it"}
		list := append(waitingPayment(name+problem.Run("DROP TABLE orders")), staleTopic("public."+name),
			serverProblem("42501", name), connector.Describe(refusal), skippedEvents("public."+name),
			survey.SetAside{Table: name, Reason: name, Remedy: "rename " + name}.Problem())
		for width := 0; width <= 120; width += 3 {
			for line := range strings.Lines(shownInStatus(t, width, list...) + formatError(refusal, advise.Local{}, "walrelay: ", width)) {
				line = strings.TrimPrefix(strings.TrimSpace(line), "fix: ")
				if strings.HasPrefix(line, "walrelay reset") || strings.HasPrefix(line, "DROP") {
					t.Fatalf("%q at width %d has the line %s", name, width, line)
				}
			}
		}
	}
}

func TestACommandInASentenceIsNotWrapped(t *testing.T) {
	for _, command := range []string{
		`walrelay snapshot -c FILE --table 'public.a; b and a rather long name' --approve`,
		`BEGIN; DELETE FROM "public"."a; b" WHERE published_at IS NOT NULL AND id < 100; COMMIT`,
	} {
		text := formatError(advise.Wrap(errors.New("it broke"), "if you want that, run "+command+"; or wait"), advise.Local{}, "", 40)
		if !strings.Contains(text, command+";\n") {
			t.Error(text)
		}
	}
}
