package tablestate

import (
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// Repairs records what makes a topic right again: a repair, a truncate or a new topic. Each ends warnings.
type Repairs struct {
	members  *Members
	polls    *Polls
	names    *Names
	warnings *WarningMarks
	schedule *snapshot.Schedule
	log      zerolog.Logger

	// emptyTopic holds the tables whose next re-read fills a new topic, and so needs no truncate.
	emptyTopic map[uint32]bool
}

// SetRepair stores the state of a table's repair, or nil for none.
func (r *Repairs) SetRepair(table string, oid uint32, repair *checkpoint.Repair) {
	r.names.Introduce(table, oid)
	r.members.Edit(table, func(member *checkpoint.Member) { member.Repair = repair })
	r.warnings.show(table, true)
}

// BeginRepair records that the repair which begins now covers the table's marks, except stale.Expired.
func (r *Repairs) BeginRepair(table string) { r.setRepairing(table, true) }

// BeginResend is BeginRepair for a read without a sweep. It covers no mark about rows that may be gone.
func (r *Repairs) BeginResend(table string) {
	marks := slices.Clone(r.warnings.Marks(table))
	for i, mark := range marks {
		marks[i].Repairing = !stale.MayMeanExtraRows(mark) && !stale.Expired.Is(mark)
	}
	r.warnings.setMarks(table, marks)
}

// RepairDone removes the marks that the repair has covered.
func (r *Repairs) RepairDone(table string) {
	delete(r.emptyTopic, r.members.Member(table).OID)
	r.warnings.RemoveMarks(table, func(mark checkpoint.StaleMark) bool { return mark.Repairing })
}

// RepairCancelled records that the marks which a repair would have ended stay.
func (r *Repairs) RepairCancelled(table string) { r.setRepairing(table, false) }

// RepairAbandoned records that a repair has ended before its work was done.
func (r *Repairs) RepairAbandoned(table string, oid uint32) {
	r.setRepairing(table, false)
	r.warnings.Unswept(table, oid, "its repair was interrupted", stale.Replace)
}

func (r *Repairs) setRepairing(table string, repairing bool) {
	marks := slices.Clone(r.warnings.Marks(table))
	for i, mark := range marks {
		// No sweep finds the keys that retention has hidden. On a mirror, it does not even see that records have expired.
		marks[i].Repairing = repairing && !stale.Expired.Is(mark)
	}
	r.warnings.setMarks(table, marks)
}

// ReadBegins records that a table may be read now, with the stream at lsn. See checkpoint.Member.ReadAt.
func (r *Repairs) ReadBegins(oid uint32, lsn checkpoint.LSN) {
	if p, _ := r.schedule.Progress(oid); p.Request != nil && p.Request.Where == "" {
		r.members.Edit(p.Table, func(member *checkpoint.Member) { member.ReadAt = max(lsn, r.polls.LastPoll().LSN) })
	}
}

// TruncateRouted is for a truncate that no sweep replaces. It records whether the truncate became a record.
// If so, it removes whatever was wrong in the topic. If not, the table gets a mark, unless accepted is true.
func (r *Repairs) TruncateRouted(c *replication.Change, sent, accepted bool) {
	t := snapshot.Table{OID: c.Relation.OID, Schema: c.Relation.Schema, Name: c.Relation.Name}
	refill := r.emptyTopic[t.OID] && c.Read != nil
	delete(r.emptyTopic, t.OID)
	if sent || refill {
		r.warnings.ClearStale(t.String())
		return
	}
	r.log.Warn().Str("table", t.String()).Bool("reread", c.Read != nil).Str("hint", snapshot.VerifyCommand(t)).
		Msg(logmsg.TruncateNotSent)
	if !accepted {
		r.warnings.MarkStale(t.String(), t.OID, stale.Mark{Kind: stale.UnsentTruncate, Remedy: stale.Replace},
			staleText(t.String(), "a truncate was not sent"))
	}
}

// AcceptStale removes the marks for truncates that were not sent.
func (r *Repairs) AcceptStale() {
	for table := range r.members.All() {
		r.warnings.ClearStale(table, stale.UnsentTruncate)
	}
}

// TopicReplaced records that a table's topic has none of its earlier records.
func (r *Repairs) TopicReplaced(t snapshot.Table) {
	r.emptyTopic[t.OID] = r.schedule.Wanted(t)
	r.warnings.ClearStale(t.String(), stale.UnsentTruncate, stale.OtherKeys)
}

// EventsSent records that every row of an outbox table has its event.
func (r *Repairs) EventsSent(table string) { r.warnings.RemoveMarks(table, stale.Events.Is) }

// NoteRow must see the table of every change and row. A topic is not empty after a row that its re-read would repeat.
func (r *Repairs) NoteRow(rel *replication.Relation) {
	if r.emptyTopic[rel.OID] && rel.Key() == nil {
		delete(r.emptyTopic, rel.OID)
	}
}
