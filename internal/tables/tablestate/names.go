package tablestate

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// A renamed table keeps its topic if that does not depend on the name. The topic then has its records under both
// names. The member of the former name stays in the checkpoint with the table's OID, and so proves whose they are.

// Names knows which table has which name. Only it adds and removes members, and replaces their proofs.
type Names struct {
	members *Members
	polls   *Polls

	findings    Findings
	onStore     func(table string, old checkpoint.Member, known bool)
	onKeyChange func(oid uint32)

	// These maps are by OID.
	captured   map[uint32]string              // see NameOf
	all        map[uint32][]string            // see AllNames
	backlogs   map[uint32]bool                // see Member.Backlog
	eventsFrom map[uint32]checkpoint.ChangeID // see Member.EventsFrom
}

// resume reads the names of a stored member.
func (n *Names) resume(table string, member checkpoint.Member) {
	n.addName(table, member.OID)
	for _, oid := range member.Guests {
		n.addName(table, oid)
	}
	if member.Backlog {
		n.backlogs[member.OID] = true
	}
	if member.Outbox && !member.EventsFrom.IsZero() {
		n.eventsFrom[member.OID] = member.EventsFrom
	}
}

// AllNames returns each name that a table has had a member for, or was a guest of.
func (n *Names) AllNames(oid uint32) []string { return n.all[oid] }

// OtherNames returns the names that a table has had besides this one, unless another table has taken them.
func (n *Names) OtherNames(table string, oid uint32) (names []string) {
	for _, name := range n.all[oid] {
		if next, waits := n.findings.Proof(name); waits && next.OID != oid {
			continue
		}
		if name != table && n.members.Member(name).OID == oid {
			names = append(names, name)
		}
	}
	return names
}

// NameOf returns the name under which a table is captured, or "".
func (n *Names) NameOf(oid uint32) string {
	table := n.captured[oid]
	if proof := n.polls.Proof(table); proof == nil || proof.OID != oid || checkpoint.HasLeft(*proof) {
		return ""
	}
	return table
}

// Captured reports whether a catalog poll has found a table captured, and it has not left since.
func (n *Names) Captured(oid uint32) bool {
	member := n.members.Member(n.captured[oid])
	return member.OID == oid && checkpoint.StateOf(member) == checkpoint.MemberProven
}

// HasWritten reports whether a table has written the last record under any of its names.
func (n *Names) HasWritten(oid uint32) bool {
	return slices.ContainsFunc(n.all[oid], func(name string) bool {
		last := n.members.Member(name).Wrote
		return last != nil && last.OID == oid
	})
}

// Introduce gives a name a member, unless it has one. If the table has had another name, only a poll makes this one
// the name under which it is captured: it may have the other back by then.
func (n *Names) Introduce(table string, oid uint32) {
	if holder, known := n.members.Lookup(table); known {
		n.yieldTopic(holder.OID, oid)
		return
	}
	member := checkpoint.Member{OID: oid}
	if len(n.all[oid]) > 0 {
		member.Left = new(n.polls.LastPoll())
	}
	n.StoreProof(table, member)
}

// StoreProof puts a new proof into the next checkpoint. The rest of the member describes the topic, and stays.
func (n *Names) StoreProof(table string, proof checkpoint.Member) {
	old, known := n.members.Lookup(table)
	member := withProof(old, proof)
	member.Backlog = n.backlogs[member.OID]
	if member.Outbox {
		member.EventsFrom = n.eventsFrom[member.OID]
	}
	if checkpoint.IsCaptured(member) {
		n.captured[member.OID] = table
	}
	if old.OID != member.OID {
		n.releaseTopic(old)
		n.passNames(table, old.OID, member.OID)
	}
	n.put(table, member)
	n.onStore(table, old, known)
}

// put stores a member whose proof has changed.
func (n *Names) put(table string, member checkpoint.Member) {
	n.addName(table, member.OID)
	n.members.known[table], n.members.dirty[table] = member, struct{}{}
	n.polls.put(table, member)
}

// withProof returns a member with another proof.
func withProof(old, member checkpoint.Member) checkpoint.Member {
	if checkpoint.IsCaptured(member) { // only SetTopic changes these
		member.Topic, member.KeyForm, member.Placement = old.Topic, old.KeyForm, old.Placement
	}
	member.Layouts, member.Marks = old.Layouts, old.Marks
	member.Repair, member.ReadAt, member.Wrote, member.Guests = old.Repair, old.ReadAt, old.Wrote, old.Guests
	member.Content, member.Asked, member.LeftOut, member.ChangesRows = old.Content, old.Asked, old.LeftOut, old.ChangesRows
	if old.OID != member.OID {
		member.Audit = AuditDecisions(old.Audit)
		return withSender(member, sender(old))
	}
	member.Audit, member.Sender = old.Audit, old.Sender
	if member.Outbox {
		member.Began = old.Began
	} else {
		member.WasOutbox = old.Outbox || old.WasOutbox
	}
	return member
}

// releaseTopic ends the claims of all tables that have had a name before its new owner, also between two polls. They
// would keep that owner out of the topic once it is renamed.
func (n *Names) releaseTopic(replaced checkpoint.Member) {
	n.onKeyChange(replaced.OID)
	for _, guest := range replaced.Guests {
		n.onKeyChange(guest)
	}
}

// yieldTopic ends a table's claim on its topic when the stream shows a successor under its name, as the next poll would.
// The router accepts a successor only under the name of the last record, which a rename may have outdated:
//
//	ALTER TABLE a RENAME TO b; /* a poll */ DROP TABLE b; CREATE TABLE b …; INSERT INTO b …
func (n *Names) yieldTopic(holder, successor uint32) {
	if renamed := len(n.all[holder]) > 1; renamed && holder != successor {
		n.onKeyChange(holder)
	}
}

// maxGuests limits Member.Guests. A job may create, fill and drop a table of the same name for years.
const maxGuests = 8

// NoteGuest records that a table without a member has written under another table's name. It returns the tables that
// have lost their last name by that.
func (n *Names) NoteGuest(table string, oid uint32) (nameless []uint32) {
	guests := n.members.Member(table).Guests
	if slices.Contains(guests, oid) {
		return nil
	}
	if len(guests) == maxGuests {
		nameless = n.removeName(table, guests[0])
		guests = guests[1:]
	}
	n.members.Edit(table, func(member *checkpoint.Member) { member.Guests = append(slices.Clone(guests), oid) })
	n.addName(table, oid)
	return nameless
}

// Forget removes the member of a name. It returns the tables that have lost their last name by that.
func (n *Names) Forget(table string) (nameless []uint32) {
	member := n.members.Member(table)
	n.polls.own()
	delete(n.polls.proofs.ByName, table)
	delete(n.members.known, table)
	n.members.dirty[table] = struct{}{}
	return n.removeName(table, append([]uint32{member.OID}, member.Guests...)...)
}

// removeName undoes addName. With a table's last name, all that is known by its OID goes.
func (n *Names) removeName(table string, oids ...uint32) (nameless []uint32) {
	for _, oid := range oids {
		n.all[oid] = slices.DeleteFunc(n.all[oid], func(name string) bool { return name == table })
		if len(n.all[oid]) > 0 {
			continue
		}
		delete(n.all, oid)
		delete(n.captured, oid)
		delete(n.backlogs, oid)
		delete(n.eventsFrom, oid)
		nameless = append(nameless, oid)
	}
	return nameless
}

func (n *Names) addName(table string, oid uint32) {
	if !slices.Contains(n.all[oid], table) {
		n.all[oid] = append(n.all[oid], table)
	}
}

// passNames gives the former names of a table to the one that replaces it, and so takes over the rows in its topic.
func (n *Names) passNames(table string, from, to uint32) {
	if from == 0 { // the name is new, or its table is unknown since checkpoint set
		return
	}
	for _, name := range n.OtherNames(table, from) {
		former := n.members.Member(name)
		isSettled := checkpoint.HasLeft(former) && former.Repair == nil
		if isSettled && !former.Outbox {
			former.OID = to
			n.put(name, former)
		}
	}
}
