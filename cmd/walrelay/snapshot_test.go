package main

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
)

func TestAReplacePromisesNoDeletesThatAreSkipped(t *testing.T) {
	for skip, want := range map[string]string{
		"update": "get deletes", "delete": "stay in the topic", "truncate": "stay in the topic",
	} {
		c := config.Default()
		c.Format.Types, c.Format.Debezium.Truncates = config.TypesDebezium, config.TruncatesNone
		c.Source.Skip = []string{skip}
		if got := newRequestOutput(c, nil, checkpoint.Request{Replace: true}, 0).Warning; !strings.Contains(got, want) {
			t.Errorf("skip %s: %q, want %q", skip, got, want)
		}
	}
}
