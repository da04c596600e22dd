package repair

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// onlyFills reports whether nothing but its topic's compaction has led to a repair. The stream has then missed no
// delete, so each key whose records have expired still has its row, or has had its delete.
func (ts *tables) onlyFills(t sweep.Table, r checkpoint.Repair) bool {
	marks := ts.members.Marks(t.String())
	return r.Reason == tablestate.CauseCompacted && !slices.ContainsFunc(marks, func(m checkpoint.StaleMark) bool {
		coversDeletes := m.Repairing && stale.MayMeanExtraRows(m)
		return coversDeletes || stale.Expired.Is(m)
	})
}

// fillKeeps reports whether a repair is about compaction, which is no reason to delete the rows that the publication
// keeps or that an operator has yet to decide on.
func (ts *tables) fillKeeps(t sweep.Table) bool {
	m := ts.members.Member(t.String())
	if m.Repair == nil || m.Repair.Reason != tablestate.CauseCompacted {
		return false
	}
	return checkpoint.Omits(m, 'd') || checkpoint.Omits(m, 't') || slices.ContainsFunc(m.Marks, stale.IsLeftToOperator)
}

// noteFilled records that a finished repair has sent every row into a topic that has become compacted.
func (w *wholeReads) noteFilled(t sweep.Table, r checkpoint.Repair) {
	c, err := content.Parse(w.members.Member(t.String()).Content)
	if err != nil || c.Cleanup.State != content.Filling || r.Request == "" { // capture reports the error
		return
	}
	c.Cleanup.State = content.Filled
	if c.Cleanup.From == nil { // the start could not list the topic
		c.Cleanup.From = map[int32]int64{}
		for partition, offset := range r.Offsets {
			c.Cleanup.From[int32(partition)] = offset
		}
	}
	w.members.SetContent(t.String(), c.String())
}
