package tablestate

import (
	"cmp"
	"maps"

	"github.com/walrelay/walrelay/checkpoint"
)

// Proofs is how the stored members are published, at one moment. Any goroutine may read it, and none may change it.
type Proofs struct {
	ByName map[string]*checkpoint.Member // by schema.table; each store makes a new pointer
	Stores int                           // so far
	// LastPoll has found all proofs true, except those in trueAt, which has the last poll that did.
	LastPoll checkpoint.CatalogPoll
	trueAt   map[string]checkpoint.CatalogPoll
}

// ProofsOf returns the Proofs of a connector that starts from cp.
func ProofsOf(cp checkpoint.Checkpoint) Proofs {
	p := Proofs{ByName: map[string]*checkpoint.Member{}, LastPoll: cp.LastPoll}
	for table, member := range cp.Members {
		p.ByName[table] = &member
	}
	return p
}

// LastTrue returns the last poll that found a table as its proof describes it.
func (p *Proofs) LastTrue(table string) checkpoint.CatalogPoll {
	if poll, older := p.trueAt[table]; older {
		return poll
	}
	return p.LastPoll
}

// LatestNames returns, by OID, the name under which each table is captured, or was captured last.
func (p *Proofs) LatestNames() map[uint32]string {
	names := make(map[uint32]string, len(p.ByName))
	for table, proof := range p.ByName {
		if proof.Outbox && checkpoint.HasLeft(*proof) {
			continue // under another name it is a new outbox
		}
		if other, taken := names[proof.OID]; !taken || p.isLater(table, other) {
			names[proof.OID] = table
		}
	}
	return names
}

// isLater orders two names of one table.
func (p *Proofs) isLater(table, other string) bool {
	a, b := *p.ByName[table], *p.ByName[other]
	switch {
	case checkpoint.IsCaptured(a) != checkpoint.IsCaptured(b):
		return checkpoint.IsCaptured(a)
	case a.Since != b.Since:
		return a.Since > b.Since
	}
	return table > other
}

// Polls holds the proofs, and when a catalog poll has last found each of them true.
type Polls struct {
	members *Members
	proofs  Proofs
	shared  bool           // a poll may be reading the maps of proofs
	first   checkpoint.LSN // of this session
}

// Proofs returns what the next poll must compare the catalog with.
func (p *Polls) Proofs() Proofs {
	p.shared = true
	return p.proofs
}

// own must precede each change to the maps of p.proofs.
func (p *Polls) own() {
	if p.shared {
		p.proofs.ByName, p.proofs.trueAt, p.shared = maps.Clone(p.proofs.ByName), maps.Clone(p.proofs.trueAt), false
	}
}

// put replaces a proof. A poll that has begun says nothing about the new one.
func (p *Polls) put(table string, member checkpoint.Member) {
	p.own()
	p.proofs.ByName[table] = &member
	p.proofs.Stores++
	delete(p.proofs.trueAt, table)
}

// Proof returns the stored proof of a name, or nil. The pointer stays the same until the proof is replaced.
func (p *Polls) Proof(table string) *checkpoint.Member { return p.proofs.ByName[table] }

// Polled records that a poll has found all proofs true, except those of some names.
func (p *Polls) Polled(poll checkpoint.CatalogPoll, except []string) {
	trueAt := map[string]checkpoint.CatalogPoll{}
	for _, table := range except {
		if proof := p.Proof(table); proof != nil && checkpoint.StateOf(*proof) == checkpoint.MemberProven {
			trueAt[table] = p.LastTrue(table)
		}
	}
	p.proofs.LastPoll, p.proofs.trueAt, p.first = poll, trueAt, cmp.Or(p.first, poll.LSN)
}

// FirstPoll returns the LSN of this session's first catalog poll, or 0.
func (p *Polls) FirstPoll() checkpoint.LSN { return p.first }

// LastPoll returns the last catalog poll.
func (p *Polls) LastPoll() checkpoint.CatalogPoll { return p.proofs.LastPoll }

// LastTrue returns the last poll that found a table as its proof describes it.
func (p *Polls) LastTrue(table string) checkpoint.CatalogPoll { return p.proofs.LastTrue(table) }

// oldestPoll returns the last poll that found every proof true. A restart compares with that one.
func (p *Polls) oldestPoll() checkpoint.CatalogPoll {
	oldest := p.proofs.LastPoll
	for _, poll := range p.proofs.trueAt {
		if cmp.Or(cmp.Compare(poll.Horizon, oldest.Horizon), cmp.Compare(poll.LSN, oldest.LSN)) < 0 {
			oldest = poll
		}
	}
	return oldest
}

// IsCurrent reports whether the last poll has found a name's proof true, and the stream has reached that proof.
func (p *Polls) IsCurrent(table string, received checkpoint.LSN) bool {
	member := p.members.Member(table)
	if checkpoint.StateOf(member) != checkpoint.MemberProven {
		return false
	}
	if _, questioned := p.proofs.trueAt[table]; questioned {
		return false
	}
	return received >= min(member.Since, p.proofs.LastPoll.LSN) // after a restore, Since may be beyond the WAL's end
}
