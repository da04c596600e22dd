package partitions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// This file decides what happens to rows that have left a table without a delete.

// The values of source.dropped-partitions. A table without an entry has "".
const (
	Keep   = "keep"
	Delete = "delete"
)

// Setting returns a table's value among the entries of source.dropped-partitions. Under a source.skip that has deletes
// or truncates, no repair deletes rows.
func Setting(entries map[string]string, t snapshot.Table, skip []replication.Op) string {
	if tablestate.KeepsRows(skip) {
		return Keep
	}
	return glob.Value(entries, t.String())
}

// keepsRows reports whether a topic keeps the rows that have left for a cause. Without an entry, rows that leave with
// their partition stay, because a job for retention drops partitions. A truncate means what it does for a whole table.
func keepsRows(setting string, cause stale.Cause) bool {
	if setting == "" {
		return !isTruncate(cause)
	}
	return setting == Keep
}

func isTruncate(cause stale.Cause) bool {
	return cause == stale.PartTruncated || cause == stale.PartUnclear
}

// RemovedRows does the work for such rows. The effect of each method enters the next checkpoint.
type RemovedRows interface {
	// Setting returns a table's value of source.dropped-partitions.
	Setting(t snapshot.Table) string
	// Compare has a table compared with its topic. Tracker.Differs gets doubt unless they are equal. text is for the
	// status meanwhile.
	Compare(t snapshot.Table, doubt stale.Mark, text string)
	// Keep accepts that the records which are in the topic by now may have no row. reloaded means that their
	// partition is still in the table.
	Keep(t snapshot.Table, reloaded bool)
	// KeepUnknown is for a table whose earlier partitions, if it had any, are not known.
	KeepUnknown(t snapshot.Table)
	// Delete has the keys without a row deleted. It returns false if the table's rows have no key.
	Delete(t snapshot.Table, why string) bool
}

// losses holds the names of partitions whose rows may have left their table.
type losses map[stale.Cause][]string

func (l losses) add(cause stale.Cause, name string) { l[cause] = append(l[cause], name) }

// each calls f with a summary of the names for each cause.
func (l losses) each(f func(cause stale.Cause, names string)) {
	for _, cause := range slices.Sorted(maps.Keys(l)) {
		f(cause, summarize(slices.Sorted(slices.Values(l[cause]))))
	}
}

// Keeps reports whether a table has partitions, and its topic is meant to keep the rows of former ones.
func (p *Tracker) Keeps(t snapshot.Table) bool { return p.Has(t.OID) && p.Rows.Setting(t) != Delete }

// Tracks reports whether the last poll has compared the partitions of a table.
func (p *Tracker) Tracks(root uint32) bool { return p.Has(root) && !p.uncompared }

// handleLosses acts on the rows that a change may have removed. The stream must have passed its poll.
func (p *Tracker) handleLosses(t snapshot.Table, c Change) {
	handle := p.removed
	if p.mayBeCovered(c) {
		handle = p.doubt
	}
	c.lost.each(func(cause stale.Cause, names string) { handle(t, cause, names) })
	p.suspects(c).each(func(cause stale.Cause, names string) { p.doubt(t, cause, names) })
}

// mayBeCovered reports whether something else may remove the lost rows from the topic.
func (p *Tracker) mayBeCovered(c Change) bool {
	// DROP TABLE leaf; TRUNCATE root. The catalog does not show which came first.
	for _, oid := range c.gone {
		if p.known[c.Root][oid].Truncated != 0 {
			return true
		}
	}
	// The same migration has caused a repair.
	read, _ := p.schedule.Progress(c.Root)
	return read.State == checkpoint.TableWaiting && readsAllRows(read)
}

// suspects returns the leaves for which only a comparison can tell whether the topic has rows that they have lost.
func (p *Tracker) suspects(c Change) losses {
	found := losses{}
	for _, f := range c.files {
		streamed := p.known[c.Root][f.oid].Truncated == f.xid // TRUNCATE root
		if !streamed && !p.onlyCompacted(c.Root, f) {
			found.add(f.cause, f.name)
		}
	}
	for _, n := range c.newcomers {
		leaf, written := p.seen.find(c.Root, n.OID)
		if cause := n.lostSince(uint32(leaf.XID)); written && cause != "" {
			found.add(cause, n.Name)
		}
	}
	for _, oid := range c.vanished {
		if leaf, written := p.seen.find(c.Root, oid); written && c.sendsDeletes {
			found.add(stale.PartVanished, leaf.Name)
		}
	}
	return found
}

func (p *Tracker) doubt(t snapshot.Table, cause stale.Cause, names string) {
	if keepsRows(p.Rows.Setting(t), cause) {
		p.removed(t, cause, names) // a comparison would change nothing in the topic
		return
	}
	p.Rows.Compare(t, stale.Mark{Kind: stale.RemovalDoubt, Cause: cause, Subject: stale.Subject(names)},
		fmt.Sprintf("%s is being compared with its topic, because %s may have lost rows: %s", t, names, cause))
	p.log.Info().Stringer("table", t).Str("partitions", names).Stringer("what", cause).Msg(logmsg.PartitionInDoubt)
}

// ChildrenLeft is for INHERITS children whose records t has adopted, in order to delete them.
func (p *Tracker) ChildrenLeft(t snapshot.Table, names string, dropped bool) {
	cause := stale.PartDetached
	if dropped {
		cause = stale.PartDropped
	}
	p.removed(t, cause, names)
}

// Differs is called if a comparison that RemovedRows.Compare has ordered does not find the table equal to its topic.
func (p *Tracker) Differs(t snapshot.Table, doubt stale.Mark) {
	p.removed(t, doubt.Cause, string(doubt.Subject))
}

// Undecided replaces Differs if the comparison has found no removed row, but could not rule one out.
func (p *Tracker) Undecided(t snapshot.Table, doubt stale.Mark) {
	if doubt.Cause != stale.PartUnclear || p.Rows.Setting(t) == Keep {
		p.Differs(t, doubt)
		return
	}
	text := fmt.Sprintf("of %s: %s; the topic cannot show whether rows were removed", t, doubt.Cause)
	if p.Keeps(t) {
		text += ", and --replace also removes any rows that it keeps of former partitions"
	}
	remedy := p.warn(t, doubt.Cause, string(doubt.Subject), stale.ReplaceIfTruncated, text)
	p.log.Warn().Stringer("table", t).Stringer("partitions", doubt.Subject).Str("hint", remedy).
		Msg("cannot tell whether a partition was truncated or only compacted")
}

// removed applies source.dropped-partitions.
func (p *Tracker) removed(t snapshot.Table, cause stale.Cause, names string) {
	log := p.log.With().Stringer("table", t).Str("partitions", names).Stringer("what", cause).Logger()
	if keepsRows(p.Rows.Setting(t), cause) {
		p.Rows.Keep(t, isTruncate(cause) || cause == stale.PartReattached)
		log.Info().Msg(logmsg.PartitionRowsKept)
		return
	}
	if p.Rows.Delete(t, fmt.Sprintf("partition %s was %s", names, cause)) {
		return
	}
	p.warn(t, cause, names, stale.Replace,
		fmt.Sprintf("of %s: %s; the stream has no deletes for the removed rows, so the topic still has them", t, cause))
	log.Error().Str("why", "source.dropped-partitions cannot delete rows that have no key").
		Str("hint", snapshot.RepairCommand(t)).Msg(logmsg.PartitionRowsLost)
}
