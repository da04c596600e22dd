package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// A test waits for state, for a field of the log, or for a constant that the product also uses. Then it asserts the
// wording, so that a reworded message fails at once and is shown.

// hasCode matches the line of a problem.
func hasCode(code problem.Code) harness.Match { return harness.Field("code", string(code)) }

// mentions matches a line that contains a name, such as that of a table, key or flag. It is not for prose.
func mentions(name string) harness.Match { return harness.Text(name) }

// wantLine asserts the wording of a line.
func wantLine(t testing.TB, line harness.Line, matches ...harness.Match) {
	t.Helper()
	if !line.Matches(matches...) {
		t.Fatalf("the log line does not have the expected text: %s", line.Raw)
	}
}

// wantLogged returns the first matching line, and does not wait for one. The process must have exited, or the test
// must have waited for a later line.
func wantLogged(t testing.TB, p *harness.Proc, matches ...harness.Match) harness.Line {
	t.Helper()
	for _, line := range p.Lines() {
		if line.Matches(matches...) {
			return line
		}
	}
	t.Fatalf("no log line has the expected text:\n%s", p.Stderr())
	return harness.Line{}
}

// waitRecovered waits for the line that sums up an outage, from index first on.
func waitRecovered(t testing.TB, p *harness.Proc, first int) harness.Line {
	t.Helper()
	line := p.WaitLogAfter(first, max(longTimeout, harness.DefaultTimeout), func(l harness.Line) bool {
		return l.Field("reason") != "" && l.Field("attempts") != "" && l.Field("took_seconds") != ""
	})
	wantLine(t, line, exactMessage("recovered"))
	return line
}
