package tablestate

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// maxLeftOut limits Member.LeftOut. A replay reaches only the recent WAL.
const maxLeftOut = 32

// sender returns the table that has had the last event under the name of a member, or 0.
func sender(m checkpoint.Member) uint32 {
	if m.Sender == 0 && m.Outbox {
		return m.OID
	}
	return m.Sender
}

// withSender returns m with the table that has had the last event under its name.
func withSender(m checkpoint.Member, oid uint32) checkpoint.Member {
	if m.Sender = oid; oid == m.OID {
		m.Sender = 0
	}
	return m
}

// Replaced returns the outbox whose name the table with this OID has taken. It returns 0 if there is none, and once
// the table has had an event. The member may be ahead of the stream, or behind it.
func (o *Outboxes) Replaced(table string, oid uint32) uint32 {
	if former := sender(o.members.Member(table)); former != oid {
		return former
	}
	return 0
}

// SetSender records which table has had the last event under a name.
func (o *Outboxes) SetSender(table string, oid uint32) {
	o.members.Edit(table, func(member *checkpoint.Member) { *member = withSender(*member, oid) })
}

// SetChangesRows sets checkpoint.Member.ChangesRows.
func (o *Outboxes) SetChangesRows(table string) {
	if !o.members.Member(table).ChangesRows {
		o.members.Edit(table, func(member *checkpoint.Member) { member.ChangesRows = true })
	}
}

// Asked returns what Ask has stored.
func (o *Outboxes) Asked(table string) string { return o.members.Member(table).Asked }

// Ask stores the question about a table's rows.
func (o *Outboxes) Ask(table, question string) {
	o.members.Edit(table, func(member *checkpoint.Member) { member.Asked = question })
}

// LeaveOut records inserts that are no events. extends means that they continue the last ones.
func (o *Outboxes) LeaveOut(table string, rows checkpoint.LeftOut, extends bool) {
	o.members.Edit(table, func(member *checkpoint.Member) {
		earlier := member.LeftOut
		if last := len(earlier) - 1; extends && last >= 0 {
			rows.From, earlier = earlier[last].From, earlier[:last]
		}
		member.LeftOut = append(slices.Clone(earlier[max(len(earlier)+1-maxLeftOut, 0):]), rows)
	})
}
