package wiring

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

func TestOverridesInAReplay(t *testing.T) {
	for overrides, want := range map[string]string{
		`s.a: {topic: x, partitions: 2, config: {b: 2}}`:  "r.x 2 map[a:1 b:2]",
		`s.a: {partitions: 2}`:                            "r.s.a 2 map[a:1]",
		`s.b: {topic: x, partitions: 2}`:                  "r.s.a 6 map[a:1]",
		`s.a: {topic: x, partitions: 2}, s.b: {topic: x}`: "different settings",
		`s.a: {topic: "{prefix}.dead-letter"}`:            "is the dead-letter topic",
		`s.a: {partitions: -1}`:                           "is below 1",
		`a: {topic: x}`:                                   "schema.table",
	} {
		c, err := config.Parse([]byte(`{name: n, source: {dsn: "host=h"}, kafka: {brokers: ["k:1"]}, `+
			`topics: {config: {a: 1}, overrides: {`+overrides+`}}}`), nil, nil)
		got := fmt.Sprint(err)
		if err == nil {
			topicOf, spec, err := tableTopics(c, "r")
			if got = fmt.Sprint(err); err == nil {
				topic := topicOf("s", "a")
				got = fmt.Sprintln(topic, spec.For(topic).Partitions, spec.For(topic).Config)
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", overrides, got, want)
		}
	}
}

// The type of the error gives every command the exit code 2.
func TestContradictingOverridesAreAUsageError(t *testing.T) {
	c, err := parseTopics(`topics: {overrides: {s.a: {topic: x, partitions: 2}, s.b: {topic: x}}}`)
	if err != nil {
		t.Fatal(err)
	}
	_, err = Spec(c, zerolog.Nop())
	for _, err := range []error{err, MoveTopics(&connector.Spec{}, c, "r")} {
		if !errors.As(err, new(*connector.UsageError)) {
			t.Errorf("got %v, want a usage error", err)
		}
	}
}
