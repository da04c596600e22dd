package main

import (
	"io"
	"strings"
	"testing"
)

func TestDevRefusesWrongArguments(t *testing.T) {
	for args, want := range map[string]string{
		"pytest":                  "write the command after --",
		"--setup make db -- true": `unexpected argument "db"`,
		"--":                      "no command follows",
		"--dsn=":                  "--dsn is empty",
		"--config=":               "--config is empty",
		"-c missing.yaml":         "give the path of a readable YAML file",
	} {
		var stderr strings.Builder
		code := run(t.Context(), strings.Fields("dev "+args), io.Discard, &stderr)
		if code != exitUsage || !strings.Contains(stderr.String(), want) {
			t.Errorf("dev %s: exit code %d, %s", args, code, &stderr)
		}
	}
}

func TestTheVersionFlagEqualsTheCommand(t *testing.T) {
	var flag, command strings.Builder
	run(t.Context(), []string{"version"}, &command, io.Discard)
	if code := run(t.Context(), []string{"--version"}, &flag, io.Discard); code != 0 || flag.String() != command.String() {
		t.Errorf("exit code %d and %q, want %q", code, &flag, &command)
	}
}
