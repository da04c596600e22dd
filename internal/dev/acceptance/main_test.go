package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The addresses are malformed, so an attempt to connect would fail the step "connect", with another exit code.
const (
	nowhereDSN    = "-dsn=postgres://relay:s3cret@nowhere..invalid/shop"
	nowhereBroker = "-brokers=nowhere..invalid:9092"
)

func TestNothingBeginsWithoutBothAddressesAndAYes(t *testing.T) {
	login := filepath.Join(t.TempDir(), "login.yaml")
	if err := os.WriteFile(login, []byte("source: {slot: production}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args         []string
		answer, want string
	}{
		{nil, "yes\n", "neither has a default"},
		{[]string{nowhereDSN}, "yes\n", "neither has a default"},
		{[]string{nowhereBroker}, "yes\n", "neither has a default"},
		{[]string{nowhereDSN, nowhereBroker}, "no\n", "not confirmed"},
		{[]string{nowhereDSN, nowhereBroker}, "", "database shop on nowhere..invalid:5432, as relay"},
		{[]string{nowhereDSN, nowhereBroker, "-clean=a%"}, "yes\n", "not the id of a trial"},
		{[]string{nowhereDSN, nowhereBroker, "-login=" + login}, "yes\n", "remove source.slot"},
	} {
		var out strings.Builder
		code := run(t.Context(), c.args, strings.NewReader(c.answer), &out, &out)
		if code != exitUsage || !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), "s3cret") {
			t.Errorf("%q with the answer %q exits with %d, want %q:\n%s", c.args, c.answer, code, c.want, &out)
		}
	}
}

func TestTheReportHasNoSecret(t *testing.T) {
	login := filepath.Join(t.TempDir(), "login.yaml")
	t.Setenv("TRIAL_PASSWORD", "s3cret-too")
	text := "kafka:\n  sasl: {mechanism: plain, username: u, password: '${TRIAL_PASSWORD}'}"
	if err := os.WriteFile(login, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	trial, err := prepare([]string{nowhereDSN, nowhereBroker, "-login=" + login}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	trial.report.progress = io.Discard
	trial.report.add(stepResult{name: "check", result: resultFailed, text: "a s3cret b s3cret-too c"})
	if got := trial.report.String(); !strings.Contains(got, "a *** b *** c") || !strings.HasSuffix(got, "failed\n") {
		t.Error(got)
	}
	if flags := strings.Join(trial.target.initFlags(), " "); strings.Contains(flags, "s3cret") {
		t.Error(flags)
	}
}
