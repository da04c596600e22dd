package stale

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
)

func commandsOf(m problem.Message) (commands []string) {
	for _, step := range m.Steps {
		if step.Command != "" {
			commands = append(commands, step.Command)
		}
	}
	return commands
}

func TestEachRemedyHasItsWordsAndWholeCommands(t *testing.T) {
	source, err := os.ReadFile("stored.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`Remedy = "(.*?)"`).FindAllSubmatch(source, -1)
	if len(declared) != len(remedyTexts) {
		t.Errorf("%d remedies are declared, and %d have words", len(declared), len(remedyTexts))
	}
	for _, match := range declared {
		stored := Mark{Kind: Missed, Remedy: Remedy(match[1])}.WithText("it has happened")
		stored.Command = "walrelay outbox replay"
		line, m := Line("s.a", stored), Message("s.a", stored)
		if !strings.HasPrefix(line, "it has happened; ") || strings.ContainsAny(line, "${}\x00") {
			t.Errorf("%s: the line is %q", match[1], line)
		}
		if m.Text != "it has happened" || len(m.Steps) == 0 {
			t.Errorf("%s: the message is %+v", match[1], m)
		}
		for _, step := range m.Steps {
			if step == (problem.Step{}) || strings.Contains(step.Text, "-c FILE") {
				t.Errorf("%s has the step %+v", match[1], step)
			}
		}
	}
}

func TestNoNameAndNoTextChangesTheSteps(t *testing.T) {
	const table, quoted = "s.${dismiss}; repair with: x", `'s.${dismiss}; repair with: x'`
	stored := Mark{Kind: Missed, Remedy: Replace}.WithText("${replace}; or run: walrelay reset")
	want := []string{
		"walrelay verify -c FILE --table " + quoted + " --repair",
		"walrelay dismiss -c FILE changes-missed --table " + quoted,
		"walrelay snapshot -c FILE --table " + quoted + " --replace",
	}
	if m := Message(table, stored); m.Text != stored.Text || !slices.Equal(commandsOf(m), want) {
		t.Errorf("got %+v, want the commands %q", m, want)
	}
	if got := Line(table, stored); got != stored.Text+"; repair with: "+want[2] {
		t.Errorf("the line is %q", got)
	}
}

func TestAMarkWithoutAKnownRemedyIsShownWhole(t *testing.T) {
	const text = "rows are missing; repair with: walrelay snapshot -c FILE --table s.a --replace"
	for _, remedy := range []string{"", "from-a-later-release"} {
		stored := checkpoint.StaleMark{Reason: "missed", Text: text, Remedy: remedy}
		if m := Message("s.a", stored); Line("s.a", stored) != text || m.Text != text || m.Steps != nil {
			t.Errorf("with the remedy %q, the line is %q, and the message %+v", remedy, Line("s.a", stored), m)
		}
	}
}

// Package checkpoint has its own list of the ids, because it is below this one.
func TestTheAdviceOfAnEarlierReleaseNamesTheIDOfItsMark(t *testing.T) {
	for _, r := range released {
		if r.kind == Due {
			continue
		}
		var c checkpoint.Checkpoint
		record := fmt.Appendf(nil, `{"version":"1.13","partitions":{},"members":{"s.a":{"oid":1,"marks":`+
			`[{"reason":%q,"text":"end it with --dismiss"}]}}}`, r.reason)
		if err := checkpoint.DecodeState(record, &c); err != nil {
			t.Fatal(err)
		}
		if got, want := c.Members["s.a"].Marks[0].Text, "end it with: "+r.kind.Dismissal("s.a"); got != want {
			t.Errorf("%q has the text %q, want %q", r.reason, got, want)
		}
	}
}
