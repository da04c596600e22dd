package verify

// dropReplayed removes the copies made by walrelay replay from the changes of one keyless row, because they would
// count as extra rows. For each position and kind it keeps the original or, if that was lost or expired, the first
// copy. A change contained in the table's snapshot has only copies, and the snapshot row counts instead. changes
// must be sorted and is modified in place.
func (c *comparison) dropReplayed(changes []change) []change {
	kept := changes[:0]
	for len(changes) > 0 {
		var at []change
		at, changes = cutPosition(changes)
		var present [kindTombstone]bool // by kind: an update may remove and add the same row
		for _, x := range at {
			if x.flags&(flagReplayed|flagNoPosition) == 0 {
				present[x.kind] = true
			}
		}
		for _, x := range at {
			if x.flags&(flagReplayed|flagNoPosition) == flagReplayed {
				if present[x.kind] || x.order.commit <= c.snapshotLSN {
					continue
				}
				present[x.kind] = true
			}
			kept = append(kept, x)
		}
	}
	return kept
}
