package main

import (
	"io"
	"strings"
	"testing"
)

func TestDevRefusesWrongArguments(t *testing.T) {
	inPair(t)
	for args, want := range map[string]string{
		"pytest":                  "write the command after --",
		"--setup make db -- true": `unexpected argument "db"`,
		"--":                      "no command follows",
		"--postgres 9":            "use one of [14",
		"--postgres 17 --dsn postgres://u@db.invalid/a": "leave one out",
		"-c events.yaml pytest":                         "write a command after --",
		"-c events.yaml bad.yaml tables.yaml":           "the configuration bad.yaml has",
		"-c tables.yaml copy.yaml":                      "two files have the name shop",
		"--dsn=":                                        "--dsn is empty",
		"--config=":                                     "--config is empty",
		"-c missing.yaml":                               "give the path of a readable YAML file",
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
