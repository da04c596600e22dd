package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/tables/survey"
)

func TestEachRemedyHasItsOwnLineAndTheRealFile(t *testing.T) {
	var out strings.Builder
	refusal := advise.With(&checkpoint.Refusal{What: "it broke", Risk: "rows"}, "wait (a day; no more)",
		"ask the table's owner", problem.Run(`DROP TABLE "a; b"`), "then "+problem.Run(`walrelay verify -c FILE --table 'a'\''; b'`))
	out.WriteString(formatError(refusal, advise.Local{File: "my shop.yaml"}, "! ", 0))
	const want = `! it broke
  impact: rows
  fix: wait (a day; no more);
       ask the table's owner;
         DROP TABLE "a; b";
       then
         walrelay verify -c 'my shop.yaml' --table 'a'\''; b'
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}

func TestRemediesAreFoundInWrappedErrorsAndNotInText(t *testing.T) {
	replaced := advise.With(&checkpoint.Refusal{What: "second"}, "old", "steps")
	replaced.Remedy = "new"
	err := fmt.Errorf("start: %w", errors.Join(
		advise.Wrap(errors.New("first"), "ask the tables' owner (", "DO $$ BEGIN NULL; END $$"),
		replaced, errors.New("no table a; to resolve: b")))
	const want = `! start: first
  fix: ask the tables' owner (;
       DO $$ BEGIN NULL; END $$
! second
  fix: new
! no table a; to resolve: b
`
	if got := formatError(err, advise.Local{}, "! ", 0); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAnErrorKeepsItsOwnLayout(t *testing.T) {
	const steps = "Next:\n  psql -v ON_ERROR_STOP=1 -f shop.yaml.sql postgres://postgres@db.example.com:5432/shop"
	if got := formatError(errors.New(steps), advise.Local{}, "! ", 60); got != "! "+steps+"\n" {
		t.Errorf("got\n%s", got)
	}
}

func TestTheUsersTextIsNotTakenForAdvice(t *testing.T) {
	const table = "public.walrelay run -c FILE"
	refusal := advise.With(&checkpoint.Refusal{What: "row 1 has walrelay run -c FILE", Risk: "x -c FILE"},
		"drop "+table+`, or "a walrelay run -c FILE", with walrelay reset -c FILE`,
		problem.Run(advise.Verify("it's kafka-acls.sh --bootstrap-server HOST:PORT walrelay run -c FILE")))
	const want = `row 1 has walrelay run -c FILE
impact: x -c FILE
fix: drop public.walrelay run -c FILE, or "a walrelay run -c FILE", with walrelay reset -c shop.yaml;
       walrelay verify -c shop.yaml --table 'it'\''s kafka-acls.sh --bootstrap-server HOST:PORT walrelay run -c FILE'
`
	if got := formatError(refusal, advise.Local{File: "shop.yaml", Brokers: []string{"k:9092"}}, "", 0); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestTheFormsOfAnLSN(t *testing.T) {
	for text, want := range map[string]checkpoint.LSN{
		"0/1A2B3C8": 0x1A2B3C8, "27440072": 0x1A2B3C8, "0000000001A2B3C8-0000000003": 0x1A2B3C8,
		"0": 0, "-1": 0, "1A2B3C8": 0, "0000000001523800": 0, "18446744073709551616": 0,
	} {
		if got, err := parseLSN("--from-lsn", text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%s is %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestAWaitShowsTheRemedyOfItsRefusalWithTheRealBrokers(t *testing.T) {
	refusal := advise.With(&checkpoint.Refusal{What: "it broke", Risk: "rows"},
		"run "+problem.Run("kafka-topics.sh --bootstrap-server HOST:PORT --list"))
	err := connector.WaitFor(survey.ErrHeld, problem.Denied.Wrap(refusal))
	if checkpoint.IsRefusal(err) || !errors.Is(err, survey.ErrHeld) || !strings.HasSuffix(err.Error(), refusal.Error()) {
		t.Errorf("%v is not a wait with the text of the refusal", err)
	}
	for address, brokers := range map[string][]string{"HOST:PORT": nil, "'a:1,[::1]:2'": {"a:1", "[::1]:2"}} {
		var out strings.Builder
		s := statusOutput{local: advise.Local{Brokers: brokers}}
		s.Details = []problem.Problem{connector.Describe(err)}
		if err := s.write(&out, s.Since); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"a table: it broke\n", " impact: rows\n", "  kafka-topics.sh --bootstrap-server " + address + " --list\n"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("no %q in\n%s", want, &out)
			}
		}
	}
}

func TestAHintIsTheFixOfACommandButNotOfTheStatus(t *testing.T) {
	err := problem.Credentials.Wrap(fmt.Errorf("start: %w", connect.Hint(errors.New("denied"), "check the user")))
	if got := formatError(err, advise.Local{}, "! ", 0); got != "! start: denied\n  fix: check the user\n" {
		t.Errorf("got\n%s", got)
	}
	m := connector.Describe(err).Explain()
	if m.Text != "start: denied; check the user" || !strings.Contains(m.Steps[0].Text, "rotated") {
		t.Errorf("the status has %+v", m)
	}
}
