package membership

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// This file is about the differences that are marked at once, and yet begin with a comparison.

func isKeyed(m checkpoint.Member) bool { return len(m.Key)+len(m.Implied) > 0 }

// oftenHarmless reports whether a difference may come from renaming an unused enum label, or from ALTER PUBLICATION
// with the present options.
func oftenHarmless(d replication.Difference, old, now checkpoint.Member) bool {
	if d != replication.DifferencePublished {
		return d == replication.DifferenceEnum
	}
	sameButOptions := slices.EqualFunc(old.Entries, now.Entries, func(a, b checkpoint.Entry) bool {
		a.Options = b.Options
		return a == b
	})
	old.Entries = now.Entries
	return sameButOptions && replication.CompareMembers(old, now) == replication.DifferenceNone
}

// need returns the mark for a finding. A table without a key is compared only if it is in doubt, and otherwise its
// topic is truncated.
func (f finding) need() tablestate.Need {
	if f.oftenHarmless && !isKeyed(f.member) {
		return tablestate.Need{Cause: stale.InDoubt, Why: f.why()}
	}
	return tablestate.NeedFor(f.why())
}

// leavesRecords reports whether older records may outlast the repair of a finding, with their column names.
func (f finding) leavesRecords() bool {
	if !isCertain(f.difference) || f.oftenHarmless {
		return true
	}
	return isKeyed(f.member) && tablestate.SendsDifference(string(tablestate.CauseOf(f.why())))
}

// mergeColumns is replication.MergeColumns, but a name that has passed to another column leaves the history of the
// first. The repair gives the records that other column's values.
func mergeColumns(old, now string) string {
	merged, reused := replication.MergeColumns(old, now)
	if !reused {
		return merged
	}
	current, histories := strings.Split(now, ","), strings.Split(merged, ",")
	for i, history := range histories {
		histories[i] = ""
		for hash := range slices.Chunk([]byte(history), len(hashColumn(""))) {
			if owner := slices.Index(current, string(hash)); owner < 0 || owner == i {
				histories[i] += string(hash)
			}
		}
	}
	return strings.Join(histories, ",")
}
