package main

import "testing"

func TestARecoveryMayNameOnlyTheRowsThatAMirrorLacks(t *testing.T) {
	const (
		plan    = "What recover does:\n  A new slot is created.\nWhat cannot be repaired:\n  "
		refusal = "walrelay: the connector does not recover by itself (source.on-lost-slot): "
		doubt   = " are not sent, because nothing shows whether their events are missing, have expired or were skipped\n"
		holes   = "23 rows of outbox app.outbox" + doubt
		purged  = "events of outbox app.outbox may be missing for good\n"
	)
	for text, want := range map[string]bool{
		plan + holes:    true,
		refusal + holes: true,
		plan + "24 rows of outbox app.outbox" + doubt:     false,
		plan + "1 rows of outbox tenant_7.outbox" + doubt: false,
		plan + holes + "  " + purged:                      false,
		plan + holes + "Start it.\nwarning: " + purged:    false,
		refusal + "somebody has dropped the publication":  false,
		"walrelay: the slot does not exist":               false,
	} {
		if got := namesOnlyHoles([]byte(text), map[string]int64{"app.outbox": 23}); got != want {
			t.Errorf("got %t for:\n%s", got, text)
		}
	}
}
