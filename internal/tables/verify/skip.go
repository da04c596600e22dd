package verify

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// causedBySkip returns the kinds of differences that skipping ops can cause. For truncates, see skippedTruncates.
func causedBySkip(ops []replication.Op) (kinds []string) {
	for _, op := range ops {
		switch op {
		case replication.OpCreate: // a later update may lack TOAST values
			kinds = append(kinds, kindMissing, kindDiffering)
		case replication.OpUpdate: // it may change the key
			kinds = append(kinds, kindMissing, kindDiffering, kindExtra)
		case replication.OpDelete:
			kinds = append(kinds, kindExtra)
		}
	}
	return kinds
}

// addMismatch reports a difference between a row and its records, unless source.skip explains it.
func (c *comparison) addMismatch(w *worker, d Difference, uncertain bool) {
	if slices.Contains(c.expected, d.Kind) {
		w.report.skipped++
		return
	}
	if c.audit != nil {
		c.audit.mismatch(d, uncertain)
		return
	}
	w.report.add(d, uncertain)
}
