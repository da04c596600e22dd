package check

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestTheSettingsOnPatronisCommandLineAreChangedThroughPatroni(t *testing.T) {
	var d database
	d.facts.Database = replication.Database{
		Version: 170005, WALLevel: "replica", Slots: 10, MaxSlots: 10, Role: replication.Role{Name: "r"},
	}
	d.failed(replication.VerifyServer(d.facts))
	d.checkRelease()
	d.adaptToPatroni()
	script := d.found.SQLScript()
	for text, want := range map[string]bool{
		"ALTER SYSTEM": false, "ALTER ROLE": true, "latest minor release": true,
		"patronictl edit-config --pg wal_level=logical\n": true, "--pg max_replication_slots=14\n": true,
	} {
		if strings.Contains(script, text) != want {
			t.Errorf("contains %q: want %t:\n%s", text, want, script)
		}
	}
}
