package problem

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func unreadable(n int) (list []Problem) {
	for i := range n {
		table := fmt.Sprint("public.t", i)
		list = append(list, Problem{
			Code: NotCompared, Warning: true, Tables: []string{table},
			Text: fmt.Sprintf(`%s: row-level security for table "t%d"`, table, i),
		})
	}
	return list
}

func TestEqualProblemsAreCombinedAndNoOthers(t *testing.T) {
	list := unreadable(500)
	list[1].Text += " and more"
	list[2].Code = Stale
	list[3].Warning = false
	var got []string
	for _, p := range Summarize(list) {
		got = append(got, fmt.Sprint(p.Tables[0], " ", len(p.Tables)))
	}
	if want := []string{"public.t3 1", "public.t0 497", "public.t1 1", "public.t2 1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAGroupGetsTheCommandThatFixesAllItsTables(t *testing.T) {
	list := unreadable(3)
	for i := range list {
		list[i].Code, list[i].Command = SetAside, "GRANT"
	}
	if one, all := Summarize(list[:1])[0], Summarize(list)[0]; one.Command != "GRANT" || all.Command != checkFix {
		t.Errorf("one table: %q; three: %q", one.Command, all.Command)
	}
}

func TestTheLogHasOneLineForNewEqualProblems(t *testing.T) {
	var out bytes.Buffer
	LogNew(zerolog.New(&out), unreadable(1), unreadable(100))
	if text := out.String(); strings.Count(text, "\n") != 1 || strings.Contains(text, "t0") ||
		!strings.Contains(text, `"code":"audit-failed"`) || !strings.Contains(text, "public.t9 and 90 more") {
		t.Error(text)
	}
}

func TestAReportHasNoSentenceForWhatIsOnlyADetail(t *testing.T) {
	r := NewReport([]Problem{Stale.About("s.t", "stale"), {Code: Slot, Text: "lost"}}, unreadable(1)...)
	if !slices.Equal(r.Problems, []string{"lost"}) || !slices.Equal(r.Warnings, []string{"stale"}) {
		t.Errorf("problems %q, warnings %q", r.Problems, r.Warnings)
	}
	if len(r.Details) != 3 {
		t.Errorf("details %q", r.Details)
	}
}
