package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
)

func TestARefusedRunLinksToTheRunbookAndEndsWithItsRemedy(t *testing.T) {
	var stderr strings.Builder
	a := &app{stderr: &stderr, started: true}
	refusal := advise.With(&checkpoint.Refusal{What: "the slot is lost", Risk: "changes are missing"}, "replace the slot")
	code := a.exit(&cobra.Command{Use: "run"}, refusal)
	if out := stderr.String(); code != exitRefused || !strings.Contains(out, "runbook.md#the-start-is-refused\n") ||
		!strings.HasSuffix(out, "fix: replace the slot\n") {
		t.Errorf("exit code %d, with:\n%s", code, out)
	}
}
