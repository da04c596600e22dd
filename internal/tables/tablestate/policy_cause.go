package tablestate

import (
	"slices"

	"github.com/walrelay/walrelay/internal/tables/stale"
)

// CauseOf returns the cause of the repair that follows a difference, or a doubt that no comparison has ended.
func CauseOf(why stale.Subject) stale.Cause {
	switch why {
	case stale.WhyReplaced:
		return CauseReplaced
	case stale.WhyNewKey, stale.WhySharedKey, stale.WhyKeyAltered:
		return CauseKey
	case stale.WhyRewritten, stale.WhyColumnReused, stale.WhyEnumRenamed, stale.WhyNewType, stale.WhyUnpolledColumn:
		return CauseRewrite
	case stale.WhyValueLacking, stale.WhyValueAdded, stale.WhyColumnRules, stale.WhyColumnExcluded:
		return CauseRewrite
	case stale.WhyNewName:
		return CauseTopic
	}
	return CauseGap
}

// CauseWeight chooses among the causes of one table's needs. The heaviest becomes that of the repair.
func CauseWeight(cause stale.Cause) int {
	const others = ""
	order := []stale.Cause{stale.Unaccounted, stale.InDoubt, CauseCompacted, others, CauseGap, CauseRewrite, CauseTopic, CauseKey, CauseReplaced}
	if i := slices.Index(order, cause); i >= 0 {
		return i
	}
	return slices.Index(order, others)
}
