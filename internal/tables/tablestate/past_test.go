package tablestate

import (
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
)

func TestThePastOfAnOutbox(t *testing.T) {
	type members = map[string]checkpoint.Member
	const oid = 7
	proof, left := []checkpoint.Entry{{Publication: 1}}, &checkpoint.CatalogPoll{LSN: 50}
	for name, c := range map[string]struct {
		members     members
		progress    checkpoint.TableState
		unpolled    bool
		eventTables []uint32
		want        Past
	}{
		"an outbox":          {members: members{"s.a": {OID: oid, Outbox: true, Entries: proof}}, want: PastOutbox},
		"an outbox, renamed": {members: members{"s.b": {OID: oid, Outbox: true, Entries: proof}}, want: PastOutbox},
		"an outbox that has left": {
			members: members{"s.a": {OID: oid, Outbox: true, Left: left}}, want: PastOutbox,
		},
		"an outbox that has left, and was renamed since": {
			members: members{"s.b": {OID: oid, Outbox: true, Left: left}}, want: PastBoth,
		},
		"an outbox that takes back the name that it had as an ordinary table": {
			members: members{"s.a": {OID: oid, Left: left}, "s.b": {OID: oid, Outbox: true, Entries: proof}},
			want:    PastOutbox,
		},
		"an outbox that was set aside from the start": {
			members: members{"s.a": {OID: oid, Left: &checkpoint.CatalogPoll{At: time.Unix(1, 0)}}}, want: PastNone,
		},
		"an outbox under another name, then captured": {
			members: members{"s.a": {OID: oid, Entries: proof}, "s.b": {OID: oid, Outbox: true, Left: left}},
			want:    PastBoth,
		},
		"an outbox with a former name, after --accept-source": {
			members: members{"s.b": {OID: oid, Left: &checkpoint.CatalogPoll{}}}, unpolled: true, want: PastOutbox,
		},
		"a checkpoint without members": {unpolled: true, want: PastOutbox},
		"progress without a member":    {progress: checkpoint.TableDone, want: PastOutbox},

		"unknown":                 {want: PastNone},
		"in place of an outbox":   {members: members{"s.a": {OID: 6, Outbox: true, Entries: proof}}, want: PastNone},
		"captured":                {members: members{"s.a": {OID: oid, Entries: proof}}, want: PastOrdinary},
		"captured, and renamed":   {members: members{"s.b": {OID: oid, Entries: proof}}, want: PastOrdinary},
		"captured, before a poll": {members: members{"s.a": {OID: oid}}, want: PastOrdinary},
		"no longer captured":      {members: members{"s.a": {OID: oid, Left: left}}, want: PastOrdinary},
		"in place of an ordinary table, before a poll": {
			members:  members{"s.a": {OID: 6, Entries: proof, Guests: []uint32{oid}}},
			progress: checkpoint.TableWaiting, want: PastOrdinary,
		},
		"without a member, but with events": {eventTables: []uint32{oid}, want: PastBoth},
		"an outbox, then captured":          {members: members{"s.a": {OID: oid, Entries: proof, WasOutbox: true}}, want: PastBoth},
		"an outbox, then captured, then excluded": {
			members: members{"s.a": {OID: oid, Left: left, WasOutbox: true}}, want: PastBoth,
		},
	} {
		cp := checkpoint.Checkpoint{Members: c.members, Tables: map[uint32]checkpoint.TableProgress{oid: {State: c.progress}}}
		cp.Bindings = &checkpoint.Bindings{EventTables: c.eventTables}
		if !c.unpolled {
			cp.LastPoll.LSN = 100
		}
		if got := PastOf(cp, "s.a", oid); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
