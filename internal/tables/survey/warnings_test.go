package survey

import (
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestOnlyAnEntryThatLooksWrongRaisesATicket(t *testing.T) {
	tables := []replication.Table{{Schema: "public", Name: "customers"}}
	for entry, want := range map[string]bool{
		"!public.custmers": true, "public.invoices": true, "publik.*": true, "!public.scratch": false, "tenant_*.*": false,
	} {
		w := entryWarnings(unmatched([]Entry{entryOfText(entry)}, tables, nil, nil))
		if len(w) != 1 || w[0].ThreatensData() != want {
			t.Errorf("%s: %+v", entry, w)
		}
	}
}

func TestAPublicationsOptionsRaiseNoTicketButFailingWritesDo(t *testing.T) {
	w := coverageWarnings(replication.Coverage{
		Publication: replication.Publication{Name: "p", Update: true, Delete: true},
		Keyless:     []replication.Table{{Schema: "public", Name: "log"}},
	})
	if len(w) != 2 || w[0].ThreatensData() || !w[1].ThreatensData() {
		t.Errorf("got %+v", w)
	}
}
