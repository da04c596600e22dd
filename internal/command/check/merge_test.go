package check

import (
	"strings"
	"testing"
)

func TestOneScriptServesTwoConnectors(t *testing.T) {
	report := func(name string) Report {
		return Report{
			{Status: Warning, Message: "the WAL is unlimited"},
			{Status: Problem, Message: name + " cannot start", Fix: "ALTER ROLE r REPLICATION", purpose: purposeReplication},
			{Status: Problem, Fix: "CREATE PUBLICATION " + name, purpose: purposePublications, owners: "'owns_" + name + "'"},
		}
	}
	script := report("events").Merge(report("tables")).SQLScript()
	for _, text := range []string{
		"review this script", "is unlimited", "ALTER ROLE r", "PUBLICATION events", "PUBLICATION tables", "owns_events", "owns_tables",
	} {
		if n := strings.Count(script, text); n != 1 {
			t.Errorf("%q is there %d times:\n%s", text, n, script)
		}
	}
}
