package check

import (
	"maps"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
)

func TestEachRiskOfALostSlotHasItsRemedy(t *testing.T) {
	for _, tt := range []struct {
		name                string
		table               outbox.Table
		emptied, marksProve bool
		want, unwanted      string
	}{
		{name: "rows are deleted at once", emptied: true, marksProve: true, want: "after: delete", unwanted: "created_at"},
		{name: "no time and no marks", want: "created_at", unwanted: "after: delete"},
		{name: "no key", table: outbox.Table{Created: "created_at"}, want: "primary key", unwanted: "created_at"},
		{
			name: "random ids", table: outbox.Table{Order: outbox.Order{Primary: []string{"id"}, Columns: []string{"id"}}},
			want: "aggregate_seq", unwanted: "primary key",
		},
	} {
		var remedies string
		for _, risk := range lostSlotRisks(&tt.table, &replication.Relation{}, tt.emptied, tt.marksProve) {
			remedies += risk.remedy + "\n"
		}
		if !strings.Contains(remedies, tt.want) || strings.Contains(remedies, tt.unwanted) {
			t.Errorf("%s: want %q without %q in:\n%s", tt.name, tt.want, tt.unwanted, remedies)
		}
	}
}

func TestARiskOfALostSlotIsNoPassedCheck(t *testing.T) {
	for _, recovers := range []bool{false, true} {
		var o Options
		o.Messages, o.RecoversSlot = true, recovers
		if report := checkMessages(o); len(report) != 1 || report.Count(Warning) != 1 {
			t.Errorf("with the key: %t: %+v, want one warning", recovers, report)
		}
	}
}

func TestARiskOfLosingEventsIsAlwaysAWarning(t *testing.T) {
	var c outboxes
	for _, emptied := range []bool{false, true} {
		for _, risk := range lostSlotRisks(&outbox.Table{}, &replication.Relation{}, emptied, false) {
			c.addOutboxRisk("public.outbox", risk)
		}
	}
	got := map[problem.ID]string{}
	for _, f := range c.found {
		got[f.ID] = f.Status
	}
	want := map[problem.ID]string{
		"lost-slot-rows-deleted": Warning, "lost-slot-no-key": Warning, "lost-slot-no-time": Warning, "lost-slot-no-order": Warning,
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAColumnIsNotAddedIfItsNameIsTaken(t *testing.T) {
	rel := &replication.Relation{Columns: []replication.Column{{Name: "created_at"}}}
	if remedy := noTimeRisk(rel).remedy; strings.Contains(remedy, "ALTER TABLE") {
		t.Errorf("the remedy would fail: %s", remedy)
	}
}
