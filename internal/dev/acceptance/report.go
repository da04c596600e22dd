package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// The results of a step.
const (
	resultOK     = "ok"
	resultFailed = "FAILED"
	resultNotRun = "not run"
)

// report collects the results. Every text passes through hide before it is printed.
type report struct {
	progress io.Writer
	secrets  []string
	steps    []stepResult
}

type stepResult struct {
	name, result, text string
	took               time.Duration
}

func (r *report) add(s stepResult) {
	r.steps = append(r.steps, s)
	r.note(fmt.Sprintf("%s: %s", s.name, s.result))
}

// note prints a line of progress.
func (r *report) note(line string) {
	_, _ = fmt.Fprintln(r.progress, r.hide(line)) // a closed terminal must not keep the trial from its clean-up
}

func (r *report) passed() bool {
	return !slices.ContainsFunc(r.steps, func(s stepResult) bool { return s.result == resultFailed })
}

func (r *report) hide(text string) string {
	// One secret may contain another, so the longest goes first.
	for _, secret := range slices.SortedFunc(slices.Values(r.secrets), func(a, b string) int { return cmp.Compare(len(b), len(a)) }) {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return text
}

// String returns the report for the person.
func (r *report) String() string {
	var b strings.Builder
	for _, s := range r.steps {
		head := fmt.Sprintf("%-8s %-16s %4.0f s  ", s.result, s.name, s.took.Seconds())
		text := strings.ReplaceAll(strings.TrimSpace(r.hide(s.text)), "\n", "\n"+strings.Repeat(" ", len(head)))
		b.WriteString(strings.TrimRight(head+text, " ") + "\n")
	}
	if r.passed() {
		return b.String() + "passed\n"
	}
	return b.String() + "failed\n"
}
