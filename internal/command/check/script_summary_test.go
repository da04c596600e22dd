package check

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestTheScriptNamesARestartFirst(t *testing.T) {
	change := checkpoint.ServerChange{Setting: "wal_level", Value: "logical"}
	for _, fix := range []string{alterSystem(change), ""} { // a managed service has no statement
		script := Report{
			{Status: Problem, Fix: "ALTER ROLE r REPLICATION", purpose: purposeReplication},
			{Status: Problem, Fix: fix, Restart: true, change: change},
		}.SQLScript()
		summary, _, _ := strings.Cut(script, "\n\n")
		if !strings.HasPrefix(summary, "-- PostgreSQL needs a restart to change wal_level") ||
			!strings.Contains(summary, fix) {
			t.Errorf("the summary lacks the restart or the statement:\n%s", summary)
		}
	}
}
