package main

import (
	"go/parser"
	"go/token"
	"testing"
)

func TestEachBugFitsTheCode(t *testing.T) {
	bugs, err := parseBugs(bugList)
	if err != nil || len(bugs) < 40 {
		t.Fatalf("%d bugs: %v", len(bugs), err)
	}
	for _, b := range bugs {
		source, err := b.apply("../../..")
		if err == nil {
			_, err = parser.ParseFile(token.NewFileSet(), b.name, source, parser.SkipObjectResolution)
		}
		if err != nil {
			t.Error(err)
		}
	}
}

func TestABugWithoutItsReplacementIsRefused(t *testing.T) {
	if bugs, err := parseBugs("name: effect\nfile.go\n- text\n"); err == nil {
		t.Errorf("parsed as %v", bugs)
	}
}
