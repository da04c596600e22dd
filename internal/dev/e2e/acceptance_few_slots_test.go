package e2e

import (
	"regexp"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The smallest plans of Supabase have five slots.
func TestAcceptanceGoesOnWithoutTheSlotsForAReplay(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t, harness.Dedicated(), harness.Setting("max_replication_slots", "5"))
	w := acceptanceWorld{harness.RestrictedWith(t, pg), t}
	w.SQL("GRANT CREATE ON DATABASE " + w.PG.Name + " TO " + w.Role)
	w.PG.Exec("ALTER ROLE " + w.Role + " REPLICATION")
	w.grantPrintedACLs()
	out, err := w.command("-duration", "3s").CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?s)not run +replay .*two free slots.*ok +recover`).Match(out) {
		t.Errorf("%v:\n%s", err, out)
	}
}
