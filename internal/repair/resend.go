package repair

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/repair/sweep"
	"github.com/walrelay/walrelay/internal/tablestate/policy"
	"github.com/walrelay/walrelay/internal/tablestate/stale"
	"github.com/walrelay/walrelay/snapshot"
)

// If most rows differ and none is gone, a table is resent: read whole, without a sweep. That needs nothing of the topic.

// mayResend reports whether each row of a read would replace its earlier records.
func (cs *comparisons) mayResend(def snapshot.Table, t sweep.Table) bool {
	return cs.schedule.Wanted(def) && t.Key != nil && !def.Whole && len(t.FormerKeyTypes) == 0
}

// needsNoComparison reports whether the catalog has answered a question: every row differs, and none is gone.
func (cs *comparisons) needsNoComparison(def snapshot.Table, q question) bool {
	allDiffer := len(q.removals) == 0 && q.onlyAbout(stale.WhyValueAdded, stale.WhyColumnExcluded)
	return allDiffer && cs.mayResend(def, cs.tables.Describe(def))
}

// lacksOnlyLargeValues reports whether a comparison is only about missed lookups, which are no reason for a delete.
func (c *comparison) lacksOnlyLargeValues() bool {
	return len(c.needs) > 0 && c.onlyAbout(stale.WhyLookupsMissed) && !c.deletesApproved
}

// onlyValuesDiffer reports whether a comparison has shown that a sweep would have nothing to delete.
func (cs *comparisons) onlyValuesDiffer(def snapshot.Table, c *comparison) bool {
	r, t := &c.result, cs.tables.Describe(def)
	switch {
	case r.Problem != "", r.Unfit, c.lost:
		return false
	case c.lacksOnlyLargeValues():
	case c.need().Cause != policy.Rewrite:
		return false
	case r.Differences[extra]+r.Differences[missing] > 0: // a missing row may have had another key
		return false
	case r.Expired && !c.onlyAbout(stale.WhyValueAdded, stale.WhyValueLacking, stale.WhyColumnRules):
		return false // ALTER TABLE … USING may have changed keys that only consumers still have
	}
	return cs.mayResend(def, t) && cs.differenceFits(def, t)
}

// resend orders the read. The table must have no other repair, whose sweep this one would replace.
func (w *wholeReads) resend(def snapshot.Table) {
	t, id := w.tables.Describe(def), policy.ResendID(checkpoint.NewRequestID(w.now))
	w.schedule.Read(def, checkpoint.Request{ID: id, At: w.now})
	w.onRead(def.OID)
	w.members.BeginResend(t.String())
	topic := w.tables.topic(t.Schema, t.Name)
	w.run(t, checkpoint.Repair{Reason: policy.Rewrite, Reading: true, Request: id, Topic: topic}, false)
}
