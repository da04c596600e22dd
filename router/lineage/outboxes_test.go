package lineage

import (
	"maps"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
)

func TestWhichTablesHoldEvents(t *testing.T) {
	const columns = " id aggregate_id type payload sent_at"
	type members = map[string]checkpoint.Member
	for _, c := range []struct {
		name, table string
		members     members
		want        string
	}{
		{"a copy", "a.next" + columns, nil, "events"},
		{"named after it, with other columns", "a.box_v2 id aggregate_id type body sent_at", nil, "events"},
		{"an inbox", "a.inbox id aggregate_id type payload read_at", nil, "sent"},
		{"a copy that the file names", "a.named" + columns, nil, "sent"},
		{"a captured copy", "a.next" + columns, members{"a.next": {OID: 9}}, "sent"},
		{"a captured copy that is recreated", "a.next" + columns, members{"a.next": {OID: 8}}, "sent"},
		{"a former outbox", "a.old x", members{"a.box": {OID: 9, Outbox: true}}, "events"},
		{"one that the file names", "a.named x", members{"a.box": {OID: 9, Outbox: true}}, "sent"},
		{"one that is captured", "a.old x", members{"a.box": {OID: 9, Outbox: true}, "a.old": {OID: 9}}, "sent"},
		{"a copy of an excluded outbox", "a.t n topic body", nil, "events"},
		{"a copy of another excluded table", "a.t who sum", nil, "undecided"},
	} {
		rules := rulesOf(config.Globs{"*.*", "a.named", "!a.theirs", "!a.pay"}, nil)
		rules.Outboxes = []string{"a.box"}
		cp := checkpoint.Checkpoint{Members: members{"a.box": {OID: 1, Outbox: true}}}
		maps.Copy(cp.Members, c.members)
		d := database{1: "a.box" + columns, 2: "a.theirs n topic body", 3: "a.pay who sum", 9: c.table}
		for start := range 2 {
			tracker, got := d.start(t, rules, &cp), "undecided"
			if tracker.Selects(9, "a", strings.Fields(c.table)[0][2:]) {
				got = "sent"
			} else if tracker.HoldsEvents(9) {
				got = "events"
			}
			if got != c.want {
				t.Errorf("%s, start %d: %s, want %s", c.name, start, got, c.want)
			}
		}
	}
}
