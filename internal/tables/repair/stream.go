package repair

import (
	"errors"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// This file has what repairs must know about the records that are routed.

// truncateRouted records whether a truncate has become a record.
func (w *wholeReads) truncateRouted(c *replication.Change, sent bool) {
	rel := c.Relation
	table := rel.Schema + "." + rel.Name
	w.discard(table)
	r, repairing := w.sweeper.Repair(table)
	p, _ := w.schedule.Progress(rel.OID)
	if sent {
		w.members.FormerKeysGone(table, w.members.Member(table).FormerKeyTypes)
	}
	if sent && c.Read == nil {
		w.endFormerRepairs(rel)
	}
	beginsRepairRead := c.Read != nil && r.Reading
	canSweep := r.Offsets != nil && w.tables.hasKey(rel)
	switch {
	case sent && beginsRepairRead: // the other marks end with the read
		w.members.ClearStale(table, stale.Expired)
		w.sweeper.Emptied(table)
		w.report.endDismissal(w.tables.Describe(snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name}))
	case sent && repairing:
		w.end(table, rel.OID)
		w.members.ClearStale(table)
	case beginsRepairRead && canSweep: // the sweep's deletes replace the truncate
		w.sweeper.Truncated(table, sweep.AtRead(c.Read.CommitLSN))
	case !sent && c.Read == nil: // TRUNCATE a, in a format that has no record for it
		// A whole read may send older rows after the truncate.
		facts := tablestate.Facts{KeepsRows: w.tables.keepsRows(), Partial: !p.Whole || !w.schedule.Unfinished(rel.OID)}
		facts.SkipsTruncates = slices.Contains(w.tables.skip, replication.OpTruncate)
		switch decided := tablestate.Decide(tablestate.OriginTruncated, facts); {
		case decided == tablestate.PlanSweep:
			w.sweepTruncate(c)
		case decided == tablestate.PlanMark && facts.KeepsRows:
			w.members.TruncateRouted(c, false, true) // its own mark would advise a repair, which deletes nothing
			w.members.MarkStale(table, rel.OID, stale.Mark{Kind: stale.UnsentTruncate, Remedy: stale.RemoveRows},
				"the topic of "+table+" has the rows from before a truncate, because source.skip has deletes")
		default:
			w.members.TruncateRouted(c, false, decided == tablestate.PlanNothing)
		}
	default:
		if beginsRepairRead {
			w.sweeper.Emptied(table)
		}
		w.members.TruncateRouted(c, sent, false)
	}
}

// endFormerRepairs is for a truncate that has emptied a topic. A repair that began under another name of the table
// would not recognize it.
func (w *wholeReads) endFormerRepairs(rel *replication.Relation) {
	for _, name := range w.members.OtherNames(rel.Schema+"."+rel.Name, rel.OID) {
		if r, repairing := w.sweeper.Repair(name); repairing && r.Topic.Name == w.tables.topic(rel.Schema, rel.Name).Name {
			w.end(name, rel.OID)
			w.members.ClearStale(name)
		}
	}
}

// sweepTruncate deletes the keys from before a streamed truncate that is not sent.
func (w *wholeReads) sweepTruncate(c *replication.Change) {
	rel := c.Relation
	def := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name, Key: lookup.KeyNames(rel)}
	if _, repairing := w.sweeper.Repair(def.String()); !repairing {
		r := checkpoint.Repair{Reason: tablestate.CauseTruncate, Topic: w.tables.topic(rel.Schema, rel.Name)}
		// Deletes of former keys that wait are now sent, and a consumer may apply them to rows from after the truncate.
		waiting := stale.DeletesWait.Pending(w.members.Member(def.String()))
		r.Again = slices.ContainsFunc(waiting, func(m stale.Mark) bool { return tablestate.ChangesKeys(string(m.Cause)) })
		w.run(w.tables.Describe(def), r, false)
	}
	w.sweeper.Truncated(def.String(), checkpoint.Cut{CommitLSN: c.Txn.CommitLSN, Changes: c.Seq + 1})
	w.tables.truncated[def.String()] = rel
	w.members.BeginRepair(def.String())
	w.onChange()
}

// withholdsTruncate reports whether the truncate with which the Merger begins a whole read must not be sent.
func (w *wholeReads) withholdsTruncate(rel *replication.Relation) bool {
	p, _ := w.schedule.Progress(rel.OID)
	if p.Request != nil && p.Request.Replace {
		return false
	}
	if r := w.sweeper.ReadOf(p.Table, rel.OID); r.Offsets != nil && w.tables.hasKey(rel) {
		return true // the sweep does its work
	}
	def, published := w.schedule.Table(rel.OID)
	if !published || !tablestate.IsAutomatic(p.Request) {
		return false
	}
	return !w.tables.mayEmpty(w.tables.Describe(def))
}

// startsOver is for a read that has been interrupted, and begins again with a truncate. If a sweep follows, it orders
// the read anew and returns true. The rows of both attempts can have the same position, so only new end offsets tell
// them apart. Without those, the sweep would keep a row that was deleted in between.
func (w *wholeReads) startsOver(rel *replication.Relation) bool {
	p, _ := w.schedule.Progress(rel.OID)
	r := w.sweeper.ReadOf(p.Table, rel.OID)
	def, published := w.schedule.Table(rel.OID)
	if !published || r.Offsets == nil || !w.tables.hasKey(rel) {
		return false
	}
	r.Offsets, r.Kept = nil, nil
	if !sweep.Streamed(r.Truncate) {
		r.Truncate = checkpoint.Cut{}
	}
	w.schedule.Set(def, checkpoint.TableProgress{State: checkpoint.TableWaiting, Request: p.Request})
	w.run(w.tables.Describe(def), r, true)
	return true
}

// checkName ends a repair whose rows go to the topic of another name. Their keys would seem to be gone.
func (w *wholeReads) checkName(read *replication.Relation) {
	if w.lastRead == read || w.sweeper.Idle() {
		return
	}
	if p, _ := w.schedule.Progress(read.OID); w.isRepairRead(p.Table, read.OID) && p.Table != read.Schema+"."+read.Name {
		w.abandon(p.Table, read.OID)
	} else {
		w.lastRead = read
	}
}

// deadLettered records that a change or a row became a dead letter. A sweep must not delete its key.
func (w *wholeReads) deadLettered(c *replication.Change, keyOf func(*replication.Change) ([]byte, error)) {
	if w.sweeper.Idle() || c.Relation == nil || len(c.New) == 0 {
		return
	}
	table := c.Relation.Schema + "." + c.Relation.Name
	if r, _ := w.sweeper.Repair(table); !r.Reading || r.Offsets == nil {
		return
	}
	key, err := keyOf(c)
	if fault, ok := errors.AsType[*router.RouteError](err); ok && fault.Reason == router.ReasonEncode {
		return // no record can have that key
	}
	if err != nil {
		key = nil // the sweep is given up
	}
	w.sweeper.Keep(table, key)
}
