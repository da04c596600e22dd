package snapshot

import "testing"

func TestATableCountsOnceUntilItsLastWarningIsRemoved(t *testing.T) {
	var w Warnings
	w.Addf(1, "stale")
	w.Addf(1, "cancelled")
	w.Addf(2, "stale")
	w.Remove(2, "stale")
	if n := w.Tables(); n != 1 {
		t.Errorf("%d tables, want 1", n)
	}
}
