package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestTheSmallestFileHasTheSafeValues(t *testing.T) {
	c := mustParse(t, minimal("outbox: [{table: public.outbox}]"))
	for key, want := range map[string]any{
		"source.secrets": SecretsWithhold, "source.toast": TOASTLookup, "source.hold": Duration(24 * time.Hour),
		"snapshot.reread-limit": 100_000_000, "snapshot.delete-limit": 100_000, "outbox[].binary-key": true,
		"topics.compact-after": Duration(7 * 24 * time.Hour), "format.oversize": OversizeTrim,
		"audit.enabled": true, "audit.repair": true, "dead-letter.events": EventsWait,
	} {
		if got := mustField(t, c, key).Interface(); got != want {
			t.Errorf("%s is %v, want %v", key, got, want)
		}
	}
}

// A written key changes the default of another only if that default would contradict it.
func TestWhichKeysChangeTheDefaultOfAnother(t *testing.T) {
	const avro = "format: {key: avro, value: avro, schema-registry: {url: 'http://r:8081'}}"
	for _, c := range []struct {
		source, rest, key string
		want              any
	}{
		{"", "format: {toast: marker}", "source.toast", TOASTLookup},
		{"", "format: {toast: omit}", "topics.compact-after", Duration(7 * 24 * time.Hour)},
		{"", "audit: {enabled: true}", "audit.interval", Duration(24 * time.Hour)},
		{"toast: omit", "", "topics.compact-after", Duration(0)},
		{"toast: marker", "topics: {compact-after: 1h}", "topics.compact-after", Duration(time.Hour)},
		{"", "dead-letter: {on-error: stop}", "format.oversize", OversizeDeadLetter},
		{"", "dead-letter: {on: [route]}", "format.oversize", OversizeDeadLetter},
		{"", "dead-letter: {on: [oversize]}", "format.oversize", OversizeTrim},
		{"", "dead-letter: {on-error: stop}\nformat: {oversize: trim}", "format.oversize", OversizeTrim},
		{"", avro + "\noutbox: [{table: s.o, raw: true}]", "outbox[].binary-key", false},
		{"", avro + "\noutbox: [{table: s.o, raw: true, binary-key: true}]", "outbox[].binary-key", true},
		{"mode: polling", "outbox: [{table: s.o, after: delete}]", "audit.enabled", false},
		{"mode: polling", "outbox: [{table: s.o, after: delete}]", "topics.compact-after", Duration(0)},
	} {
		file := strings.Replace(minimal(c.rest), "  dsn:", "  "+c.source+"\n  dsn:", 1)
		if got := mustField(t, mustParse(t, file), c.key).Interface(); got != c.want {
			t.Errorf("with %q and %q, %s is %v, want %v", c.source, c.rest, c.key, got, c.want)
		}
	}
}

func TestARetiredKeyIsIgnoredOrNamesItsReplacement(t *testing.T) {
	file := func(key, value string) string {
		outer, inner, isNested := strings.Cut(key, ".")
		switch {
		case outer == "source":
			return strings.Replace(minimal(""), "  dsn:", "  "+inner+": "+value+"\n  dsn:", 1)
		case isNested:
			return minimal(fmt.Sprintf("%s: {%s: %s}", outer, inner, value))
		}
		return minimal(key + ": " + value)
	}
	want := mustParse(t, minimal(""))
	for _, c := range []struct{ key, ignored, refused, replacement string }{
		{"defaults", "1", "3", "the same defaults"},
		{"defaults", "2", "0", "the same defaults"},
		{"audit.limited", "yes", "false", "snapshot.reread-limit: 0"},
		{"snapshot.old-records", "repair", "report", "snapshot.exclude"},
		{"source.detached-partitions", "Ignore", "capture", "source.tables"},
		{"topics.added-values", "true", "false", "added_values"},
	} {
		if diff := cmp.Diff(want, mustParse(t, file(c.key, c.ignored)), cmpEmpty()); diff != "" {
			t.Errorf("%s: %s changes the configuration: %s", c.key, c.ignored, diff)
		}
		_, err := Parse([]byte(file(c.key, c.refused)), lookup(nil), noFile)
		if !strings.Contains(fmt.Sprint(err), c.replacement) {
			t.Errorf("%s: %s gives %v, want an error with %q", c.key, c.refused, err, c.replacement)
		}
	}
}

// The sample is what "walrelay config print" of 0.11.0 prints for a file with defaults: 2. It has every retired key.
func TestAPrintedConfigurationWithRetiredKeysLoads(t *testing.T) {
	mustParse(t, mustRead(t, "testdata/printed-0.11.0.yaml"))
}
