package main

import (
	"io"
	"slices"
	"strings"
	"testing"
)

func TestTheHelpListsEveryCommandUnderAHeading(t *testing.T) {
	var out strings.Builder
	if code := run(t.Context(), []string{"--help"}, &out, io.Discard); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	var got []string
	for _, heading := range []string{"Set up", "Operate", "Repair", "State", "Other"} {
		_, block, _ := strings.Cut(out.String(), "\n"+heading+":\n")
		block, _, _ = strings.Cut(block, "\n\n")
		for line := range strings.Lines(block) {
			got = append(got, strings.Fields(line)[0])
		}
	}
	want := []string{"help"}
	for _, cmd := range newRootCommand(&app{}).Commands() {
		want = append(want, cmd.Name())
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the help lists %v, want %v", got, want)
	}
}
