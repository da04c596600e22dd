package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walrelay/walrelay/internal/command/scaffold"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The cases in testdata/frameworks are record cases with one outbox table each. Their entry is also what init must
// write for that table.

// TestFrameworks replays the recording of each case. It needs no server.
func TestFrameworks(t *testing.T) {
	eachFramework(t, func(t *testing.T, c *recordCase) { c.checkFramework(t, loadRecording(t, c)) })
}

// TestFrameworksLive expects the same from a real server, whose catalog init then reads.
func TestFrameworksLive(t *testing.T) {
	eachFramework(t, func(t *testing.T, c *recordCase) {
		rec := startRecording(t, c, harness.Postgres(t))
		c.checkFramework(t, rec)
		if *saveRecordings {
			rec.save(c)
		}
	})
}

func eachFramework(t *testing.T, test func(*testing.T, *recordCase)) {
	paths, err := filepath.Glob("testdata/frameworks/*.txtar")
	if err != nil || len(paths) < 16 {
		t.Fatalf("found %d cases: %v", len(paths), err)
	}
	for _, path := range paths {
		path = strings.TrimSuffix(path, ".txtar")
		t.Run(filepath.Base(path), func(t *testing.T) { test(t, loadRecordCase(t, path)) })
	}
}

func (c *recordCase) checkFramework(t *testing.T, rec *recording) {
	c.check(t, rec)
	name := c.options.Publications.Outbox[0]
	table, err := catalogAnswer(rec, "init", func() (*scaffold.Table, error) {
		d, err := scaffold.Suggest(t.Context(), rec.server.conn)
		return d.Inspected(name), err
	})
	noError(t, err)
	if table == nil {
		t.Fatalf("init does not notice %s", name)
	}
	entry := scaffold.Recognize(table, false)
	if optional := strings.Contains(c.yaml, "# only with --outbox"); optional != (entry.Passed != "") {
		t.Errorf("passed over: %q", entry.Passed)
	}
	_, want, _ := strings.Cut(c.yaml, "- table: "+name)
	lines := strings.Split(strings.TrimSpace(strings.ReplaceAll(want[strings.Index(want, "\n"):], "\n    ", "\n")), "\n")
	if diff := cmp.Diff(lines, entry.Lines()); diff != "" {
		t.Errorf("the entry of init (-want +got):\n%s", diff)
	}
}
