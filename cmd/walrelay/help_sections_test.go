package main

import (
	"io"
	"slices"
	"strings"
	"testing"
)

func TestAScriptFindsEveryCommandInOneBlockOfTheHelp(t *testing.T) {
	var out strings.Builder
	if code := run(t.Context(), []string{"--help"}, &out, io.Discard); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	_, block, _ := strings.Cut(out.String(), "Available Commands:\n")
	block, _, _ = strings.Cut(block, "\n\n")
	var got []string
	for line := range strings.Lines(block) {
		got = append(got, strings.Fields(line)[0])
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
