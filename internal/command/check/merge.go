package check

import "slices"

// Database identifies the database that was checked. It is empty if the server could not be reached.
func (r Report) Database() string {
	if i := slices.IndexFunc(r, func(f Finding) bool { return f.database != "" }); i >= 0 {
		return r[i].database
	}
	return ""
}

// Merge adds the findings of another connector, for a script that serves both. What both need appears once.
func (r Report) Merge(other Report) Report {
	merged := slices.Clone(r)
	for _, f := range other {
		if !slices.ContainsFunc(r, f.repeats) {
			merged = append(merged, f)
		}
	}
	return merged
}

// repeats reports whether f adds nothing to a script that has the earlier finding.
func (f Finding) repeats(earlier Finding) bool {
	if f.runs() && earlier.runs() {
		return f.Fix == earlier.Fix
	}
	return f.same(earlier)
}
