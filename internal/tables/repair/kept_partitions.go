package repair

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/snapshot"
)

// Unless source.dropped-partitions is delete, a repair deletes only if the catalog polls prove that no partition has left.
// That includes the repair after a truncate of a partition: no record shows which partition its row was in.

func (ts *tables) keepsPartitions(t sweep.Table) bool {
	return ts.setToKeep != nil && ts.setToKeep(snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name})
}

// mayKeepUnrecorded reports whether a topic may keep rows of partitions, although tablestate.AuditState.Kept is not
// set.
func (ts *tables) mayKeepUnrecorded(t sweep.Table) bool {
	m := ts.members.Member(t.String())
	switch {
	case !ts.keepsPartitions(t):
		return false
	case !ts.tracksPartitions(t.OID), checkpoint.Omits(m, 'd'), checkpoint.Omits(m, 't'): // no loss is reported then
		return true
	}
	return slices.ContainsFunc(m.Marks, func(mark checkpoint.StaleMark) bool { // from before the setting or an upgrade
		return stale.Partition.Is(mark) || stale.RemovalDoubt.Is(mark) || stale.DeletesWait.Is(mark)
	})
}

// Keeps reports whether a topic may have rows that consumers are meant to keep. The decision may be stored under any
// name of the table, also one that it has got since the repair began.
func (ts *tables) Keeps(t sweep.Table) bool {
	if ts.mayKeepUnrecorded(t) || ts.fillKeeps(t) {
		return true
	}
	names := slices.Concat([]string{t.String()}, t.OtherNames, ts.members.OtherNames(t.String(), t.OID))
	return slices.ContainsFunc(names, func(name string) bool {
		if name != t.String() && !ts.usesTopic(name, t.Topic) {
			return false
		}
		state, err := tablestate.ParseAuditState(ts.members.Member(name).Audit)
		if err != nil {
			ts.log.Warn().Err(err).Stringer("table", t).Msg("cannot tell whether rows are kept on purpose; assuming so")
		}
		return err != nil || !state.Kept.IsZero()
	})
}
