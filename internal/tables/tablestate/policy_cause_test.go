package tablestate

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

func TestAReleasedDoubtKeepsTheCauseOfItsRepair(t *testing.T) {
	for subject, want := range map[string]stale.Cause{
		"an ALTER TABLE rewrote its rows":                                          "rewrite",
		"a column may have taken the name of a short-lived column":                 "rewrite",
		"its key was altered, or dropped and added again":                          "key",
		"a table that was dropped long ago may have had its name":                  "gap",
		"a large transaction was continued by the number of its delivered changes": "gap",
		"it was written to before a catalog poll had seen it":                      "gap",
		"rows that were sent before its first read are gone without a delete":      "gap",
	} {
		for _, reason := range []string{"doubt:" + subject, "due:doubt:" + subject} {
			if got := CauseOf(stale.Parse(checkpoint.StaleMark{Reason: reason}).Subject); got != want {
				t.Errorf("%q causes a repair for %q, want %q", reason, got, want)
			}
		}
	}
}
