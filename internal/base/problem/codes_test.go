package problem

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	root         = "../../../"
	generalAlert = "WalrelayProblem"
)

func mustRead(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// codesIn returns the sorted codes that the group of pattern matches in text. A match may be a list, as in a|b.
func codesIn(text, pattern string) (codes []Code) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		for code := range strings.SplitSeq(m[1], "|") {
			codes = append(codes, Code(code))
		}
	}
	slices.Sort(codes)
	return codes
}

// A code without a declaration would have no series, and so no alert.
func TestEveryCodeIsDeclared(t *testing.T) {
	if constants := codesIn(mustRead(t, "codes.go"), `Code = "(.*?)"`); !slices.Equal(constants, Codes()) {
		t.Errorf("the constants are %v\nthe declarations are %v", constants, Codes())
	}
	for code, d := range declarations {
		if d.what == "" || d.why == "" {
			t.Errorf("%s does not say what happened, and why it matters", code)
		}
	}
}

func TestAdviceLeadsToSectionsOfTheRunbook(t *testing.T) {
	runbook := strings.ToLower(mustRead(t, root+"docs/runbook.md"))
	for _, code := range Codes() {
		if code == Refused || code == Setup || code == Other { // their problems have no steps in common
			continue
		}
		if anchor := code.Advice().Runbook; !strings.Contains(runbook, "## "+strings.ReplaceAll(anchor, "-", " ")+"\n") {
			t.Errorf("%s: no section %q", code, anchor)
		}
	}
}

func TestTheRunbookLeadsFromEachCodeToItsSection(t *testing.T) {
	_, section, _ := strings.Cut(mustRead(t, root+"docs/runbook.md"), "\n## "+generalAlert+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for code, d := range declarations {
		name := "`" + string(code) + "`"
		if d.runbook != "" {
			name = fmt.Sprintf("[%s](#%s)", name, d.runbook)
		}
		if !strings.Contains(section, name) {
			t.Errorf("section %s lacks %s", generalAlert, name)
		}
	}
	for _, code := range codesIn(section, "\\[`(.*?)`\\]") {
		if _, declared := declarations[code]; !declared {
			t.Errorf("the runbook lists %s, which is not declared", code)
		}
	}
}

func TestTheGeneralAlertLeavesOutExactlyWhatOthersCover(t *testing.T) {
	rules := mustRead(t, root+"deploy/alerts/walrelay.yaml") + mustRead(t, root+"deploy/alerts/walrelay-outbox.yaml")
	always := codesIn(rules, `unless walrelay_problems\{code=~?"([^"]*)"\}`)
	sometimes := codesIn(rules, `unless \(walrelay_problems\{code=~?"([^"]*)"`)
	for code, d := range declarations {
		if d.alert != "" && !strings.Contains(rules, "- alert: "+d.alert+"\n") {
			t.Errorf("%s: there is no alert %s", code, d.alert)
		}
		if got, want := slices.Contains(always, code), d.alert != "" && !d.partly; got != want {
			t.Errorf("%s always leaves out %s: got %t, want %t", generalAlert, code, got, want)
		}
		if d.partly && d.alert == "WalrelayNotStreaming" { // the rule's condition on the phase keeps the two apart
			continue
		}
		conditional := d.partly || code == Setup // whose harmless warnings are left out
		if got := slices.Contains(sometimes, code); got != conditional {
			t.Errorf("%s leaves out %s under a condition: got %t, want %t", generalAlert, code, got, conditional)
		}
	}
	for _, code := range codesIn(rules, `code=~?"([^"]*)"`) {
		if _, declared := declarations[code]; !declared {
			t.Errorf("the rules name %s, which is not declared", code)
		}
	}
}
