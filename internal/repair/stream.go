package repair

import (
	"context"
	"errors"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// This file has what repairs must know about the records that are routed.

// TruncateRouted records whether a truncate has become a record.
func (s *Set) TruncateRouted(c *replication.Change, sent bool) {
	rel := c.Relation
	table := rel.Schema + "." + rel.Name
	s.discard(table)
	r, repairing := s.sweeper.Repair(table)
	p, _ := s.schedule.Progress(rel.OID)
	if sent {
		s.members.FormerKeysGone(table, s.members.Member(table).FormerKeyTypes)
	}
	if sent && c.Read == nil {
		s.endFormerRepairs(rel)
	}
	beginsRepairRead := c.Read != nil && r.Reading
	canSweep := r.Offsets != nil && s.hasKey(rel)
	switch {
	case sent && beginsRepairRead: // the marks end with the read
		s.sweeper.Emptied(table)
		s.endDismissal(s.Describe(snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name}))
	case sent && repairing:
		s.end(table, rel.OID)
		s.members.ClearStale(table)
	case beginsRepairRead && canSweep: // the sweep's deletes replace the truncate
		s.sweeper.Truncated(table, sweep.AtRead(c.Read.CommitLSN))
	case !sent && c.Read == nil: // TRUNCATE a, in a format that has no record for it
		// A whole read may send older rows after the truncate.
		facts := policy.Facts{KeepsRows: s.keepsRows(), Partial: !p.Whole || !s.schedule.Unfinished(rel.OID)}
		facts.SkipsTruncates = slices.Contains(s.o.Skip, replication.OpTruncate)
		switch decided := policy.Decide(policy.Truncated, facts); {
		case decided == policy.Sweep:
			s.sweepTruncate(c)
		case decided == policy.Mark && facts.KeepsRows:
			s.members.TruncateRouted(c, false, true) // its own mark would advise a repair, which deletes nothing
			s.members.MarkStale(table, rel.OID, stale.Mark{Kind: stale.UnsentTruncate}, "the topic of "+table+
				" has the rows from before a truncate, because source.skip has deletes; "+
				"remove those rows from the consumers' copies, and then run: "+advise.Resend(table)+" --dismiss")
		default:
			s.members.TruncateRouted(c, false, decided == policy.Nothing)
		}
	default:
		if beginsRepairRead {
			s.sweeper.Emptied(table)
		}
		s.members.TruncateRouted(c, sent, false)
	}
}

// endFormerRepairs is for a truncate that has emptied a topic. A repair that began under another name of the table
// would not recognize it.
func (s *Set) endFormerRepairs(rel *replication.Relation) {
	for _, name := range s.members.OtherNames(rel.Schema+"."+rel.Name, rel.OID) {
		if r, repairing := s.sweeper.Repair(name); repairing && r.Topic.Name == s.o.Topic(rel.Schema, rel.Name).Name {
			s.end(name, rel.OID)
			s.members.ClearStale(name)
		}
	}
}

func (s *Set) hasKey(rel *replication.Relation) bool {
	return rel.Key() != nil || s.recordKey(rel.Schema+"."+rel.Name, nil) != nil
}

// sweepTruncate deletes the keys from before a streamed truncate that is not sent.
func (s *Set) sweepTruncate(c *replication.Change) {
	rel := c.Relation
	def := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name, Key: keyColumns(rel)}
	if _, repairing := s.sweeper.Repair(def.String()); !repairing {
		r := checkpoint.Repair{Reason: policy.Truncate, Topic: s.o.Topic(rel.Schema, rel.Name)}
		// Deletes of former keys that wait are now sent, and a consumer may apply them to rows from after the truncate.
		waiting := stale.DeletesWait.Pending(s.members.Member(def.String()))
		r.Again = slices.ContainsFunc(waiting, func(m stale.Mark) bool { return policy.ChangesKeys(string(m.Cause)) })
		s.run(s.Describe(def), r, false)
	}
	s.sweeper.Truncated(def.String(), checkpoint.Cut{CommitLSN: c.Txn.CommitLSN, Changes: c.Seq + 1})
	s.truncated[def.String()] = rel
	s.members.BeginRepair(def.String())
	s.o.OnChange()
}

// WithholdsTruncate reports whether the truncate with which the Merger begins a whole read must not be sent.
func (s *Set) WithholdsTruncate(rel *replication.Relation) bool {
	p, _ := s.schedule.Progress(rel.OID)
	if p.Request != nil && p.Request.Replace {
		return false
	}
	if r := s.sweeper.ReadOf(p.Table, rel.OID); r.Offsets != nil && s.hasKey(rel) {
		return true // the sweep does its work
	}
	def, published := s.schedule.Table(rel.OID)
	if !published || !policy.Automatic(p.Request) {
		return false
	}
	return !s.mayEmpty(s.Describe(def))
}

// StartsOver is for a read that has been interrupted, and begins again with a truncate. If a sweep follows, it orders
// the read anew and returns true. The rows of both attempts can have the same position, so only new end offsets tell
// them apart. Without those, the sweep would keep a row that was deleted in between.
func (s *Set) StartsOver(rel *replication.Relation) bool {
	p, _ := s.schedule.Progress(rel.OID)
	r := s.sweeper.ReadOf(p.Table, rel.OID)
	def, published := s.schedule.Table(rel.OID)
	if !published || r.Offsets == nil || !s.hasKey(rel) {
		return false
	}
	r.Offsets, r.Kept = nil, nil
	if !sweep.Streamed(r.Truncate) {
		r.Truncate = checkpoint.Cut{}
	}
	s.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableWaiting, Request: p.Request})
	s.run(s.Describe(def), r, true)
	return true
}

// CheckName ends a repair whose rows go to the topic of another name. Their keys would seem to be gone.
func (s *Set) CheckName(read *replication.Relation) {
	if s.lastRead == read || s.sweeper.Idle() {
		return
	}
	if p, _ := s.schedule.Progress(read.OID); s.Reads(p.Table, read.OID) && p.Table != read.Schema+"."+read.Name {
		s.Abandon(p.Table, read.OID)
	} else {
		s.lastRead = read
	}
}

// DeadLettered records that a change or a row became a dead letter. A sweep must not delete its key.
func (s *Set) DeadLettered(c *replication.Change, keyOf func(*replication.Change) ([]byte, error)) {
	if s.sweeper.Idle() || c.Relation == nil || len(c.New) == 0 {
		return
	}
	table := c.Relation.Schema + "." + c.Relation.Name
	if r, _ := s.sweeper.Repair(table); !r.Reading || r.Offsets == nil {
		return
	}
	key, err := keyOf(c)
	if fault, ok := errors.AsType[*router.RouteError](err); ok && fault.Reason == router.ReasonEncode {
		return // no record can have that key
	}
	if err != nil {
		key = nil // the sweep is given up
	}
	s.sweeper.Keep(table, key)
}

// Rejected is for a table whose row has become a dead letter because the registry rejects its schema. So would all
// others. If the read is an automatic one, Rejected marks the table and returns true. The caller must then cancel it.
func (s *Set) Rejected(oid uint32) bool {
	def, published := s.schedule.Table(oid)
	if !published || def.Outbox {
		return false
	}
	if s.sendingOf(oid) != nil {
		s.closeQuestion(def)
	} else if p, _ := s.schedule.Progress(oid); !policy.Automatic(p.Request) {
		return false
	}
	const why = "the schema registry rejects its schema, so a re-read would only make dead letters"
	hint := router.IncompatibleRemedy + "; then repair with: " + plan.RepairCommand(def)
	s.members.Unswept(def.String(), oid, why, hint)
	s.o.Logger.Error().Stringer("table", def).Str("why", why).Str("hint", hint).Msg(logmsg.TopicStale)
	return true
}

// Next is sweep.Sweeper.Next.
func (s *Set) Next(b *router.Batch, route func(sweep.Table, *replication.Repair) error) (bool, error) {
	if found, err := s.sweeper.Next(b, route); found || err != nil {
		return found, err
	}
	before := b.Records()
	found, err := s.deleter.Next(b, route)
	s.unsent = s.unsent || b.Records() > before
	return found, err
}

// Relation returns the definition for a table's deletes. It is nil if the table is set aside, or if there is none under
// its name.
func (s *Set) Relation(ctx context.Context, t sweep.Table) (*replication.Relation, error) {
	if s.o.Aside(t.OID) {
		return nil, nil
	}
	if s.described != nil && s.described.OID == t.OID {
		return s.described, nil
	}
	rel, err := s.o.Describe(ctx, t.OID)
	if err != nil {
		return nil, err
	}
	if rel == nil || rel.Schema != t.Schema || rel.Name != t.Name { // TRUNCATE a; DROP TABLE a
		rel = s.truncated[t.String()]
	}
	s.described = rel
	return rel, nil
}
