package repair

import (
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// reporter announces repairs, and sets the warnings for whatever a repair leaves to the operator.
type reporter struct {
	tables      *tables
	members     *tablestate.Store
	detector    Detector
	deleteLimit int64
	log         zerolog.Logger

	// See Options.
	count                  func(cause string)
	onKept                 func(snapshot.Table, time.Time)
	onUnsent               func(t snapshot.Table, partitions string)
	onRemoved, onUndecided func(t snapshot.Table, doubt stale.Mark)

	announced int // by the current Reconcile
}

// announce logs and counts an automatic repair.
func (rp *reporter) announce(t snapshot.Table, n tablestate.Need) {
	rp.count(string(n.Cause))
	rp.announced++
	if rp.announced > maxLogged {
		return
	}
	level := rp.log.Info
	if rp.tables.recordKey(t.String(), t.Key) == nil { // consumers notice its truncate
		level = rp.log.Warn
	}
	line := level().Stringer("table", t).Stringer("why", n.Why)
	if r := rp.members.Member(t.String()).Repair; r != nil {
		line = line.Str("request", r.Request)
	}
	switch n.Why {
	case stale.WhyColumnExcluded, stale.WhyColumnRules, stale.WhyKeySettings, stale.WhyFormat: // no change was missed
		line.Msg(logmsg.TableReconfigured)
	default:
		line.Msg(logmsg.TableReread)
	}
}

func (rp *reporter) markWaiting(t snapshot.Table, n tablestate.Need, size string) {
	rows, _ := rp.tables.aboveLimit(t)
	mark := stale.Mark{Kind: stale.ReadWaits, Cause: n.Cause, Remedy: stale.ApproveRead}
	rp.members.AwaitApproval(t, mark, fmt.Sprintf(
		"a re-read of %s (%s) waits for approval, and its topic may be stale: %s", t, size, n.Why))
	rp.log.Warn().Stringer("table", t).Stringer("why", n.Why).Int64("rows", rows).
		Int64("limit", rp.tables.selection.RereadLimit).Str("hint", mark.Hint(t.String())).Msg(logmsg.RereadWaits)
}

// holdDeletes marks a table if deletes of its repair wait for approval.
func (rp *reporter) holdDeletes(t sweep.Table, cause string, o sweep.Outcome) {
	var reasons []string
	add := func(n int64, why string) {
		if n > 0 {
			reasons = append(reasons, fmt.Sprintf("%d %s", n, why))
		}
	}
	aboveLimit := fmt.Sprintf("are more than snapshot.delete-limit (%d)", rp.deleteLimit)
	if o.Deleted > 0 {
		aboveLimit += fmt.Sprintf(" together with the %d that were sent", o.Deleted)
	}
	add(o.AboveLimit, aboveLimit)
	switch {
	case rp.tables.keepsPartitions(t):
		add(o.Kept, "may be rows that source.dropped-partitions keeps, and an approval deletes those too")
	case cause == tablestate.CauseCompacted:
		add(o.Kept, "may be rows that you want to keep, such as those of a former partition")
	default:
		add(o.Kept, "may be rows that a dismissal has kept")
	}
	add(o.Unproven, "may belong to another writer of topic "+t.Topic)
	if len(reasons) == 0 {
		return
	}
	keys, why := o.AboveLimit+o.Kept+o.Unproven, strings.Join(reasons, ", and ")
	mark := stale.Mark{Kind: stale.DeletesWait, Cause: stale.Cause(cause), Remedy: stale.ApproveDeletes}
	rp.members.AwaitApproval(snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name}, mark, fmt.Sprintf(
		"the topic of %s may have stale rows, because the deletes of %d keys wait for approval: %s", t, keys, why))
	rp.log.Warn().Stringer("table", t).Int64("keys", keys).Str("why", why).Str("hint", mark.Hint(t.String())).
		Msg(logmsg.DeletesWait)
}

// markUndecided leaves it to the operator whether a table is sent whole.
func (rp *reporter) markUndecided(t snapshot.Table, n tablestate.Need, why string) {
	mark := stale.Mark{Kind: stale.Undecided, Cause: n.Cause, Remedy: stale.ApproveWhole}
	rp.members.AwaitApproval(t, mark, fmt.Sprintf("the topic of %s may be stale (%s), and %s", t, n.Why, why))
	rp.log.Warn().Stringer("table", t).Str("why", why).Str("hint", mark.Hint(t.String())).Msg(logmsg.RepairUndecided)
}

// replaceRemedy returns how an operator removes all rows of a table from its consumers, or why that is not possible.
func (rp *reporter) replaceRemedy(t sweep.Table, needsTruncate bool) stale.Remedy {
	switch {
	case rp.tables.hasAnonymousNeighbors(t):
		return stale.OwnTopic // --replace would empty the others
	case !rp.tables.mayTruncate(t):
		return stale.SharedTopic
	case needsTruncate && rp.tables.truncates() == router.TruncatesNone:
		return stale.ReplaceWithTruncate
	case needsTruncate && rp.tables.truncates() == router.TruncatesOrdered:
		return stale.ReplaceOrNewTopic
	}
	return stale.Replace
}

func (rp *reporter) markUnswept(t sweep.Table, why string) {
	rp.unswept(t.String(), t.OID, why, rp.replaceRemedy(t, t.Key == nil || why == string(sweep.Keyless)))
}

func (rp *reporter) unswept(table string, oid uint32, why string, remedy stale.Remedy) {
	rp.members.Unswept(table, oid, why, remedy)
	rp.log.Error().Str("table", table).Str("why", why).Str("hint", stale.Mark{Remedy: remedy}.Hint(table)).
		Msg(logmsg.TopicStale)
}

// markExpired records that consumers may have keys which no sweep can find. Only a truncate removes those.
func (rp *reporter) markExpired(t sweep.Table) {
	const why = "retention has removed records, so a repair cannot find all keys to delete"
	mark := stale.Mark{Kind: stale.Expired, Remedy: stale.RebuildConsumers}
	if rp.tables.truncates() == router.TruncatesPerPartition && rp.tables.mayEmpty(t) {
		mark.Remedy = stale.ReplaceOrAccept
	}
	rp.members.MarkStale(t.String(), t.OID, mark, fmt.Sprintf("consumers of %s may have stale rows, because %s", t, why))
	rp.log.Error().Stringer("table", t).Str("why", why).Str("hint", mark.Hint(t.String())).Msg(logmsg.TopicStale)
}

// endDismissal is for a topic that has none of the rows left which an operator has kept. A partition may
// have left since the read, so only the audit can tell that of its rows.
func (rp *reporter) endDismissal(t sweep.Table) {
	if rp.tables.Keeps(t) && !rp.tables.keepsPartitions(t) {
		rp.onKept(snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name}, time.Time{})
	}
}

// warnOfEarlyRisk is for early records that neither a read nor a comparison accounts for. It sets no stale mark,
// because a busy table that is published for the first time looks the same.
func (rp *reporter) warnOfEarlyRisk(t snapshot.Table) {
	if why := rp.detector.EarlyRisk(t.OID); why != "" {
		rp.log.Warn().Stringer("table", t).Str("why", why).Str("hint", snapshot.VerifyCommand(t)).
			Msg("cannot confirm that the stream has all changes of this new table")
	}
}
