package verify

// dropReplayed removes the copies made by walrelay replay from the changes of one keyless row, because they would
// count as extra rows. For each position and kind it keeps the original or, if that was lost or expired, the first
// copy. A change contained in the table's snapshot has only copies, and the snapshot row counts instead. changes
// must be sorted and is modified in place.
func (c *comparison) dropReplayed(changes []change) []change {
	kept := changes[:0]
	for from := 0; from < len(changes); {
		to := from + 1
		for to < len(changes) && changes[to].order.comparePosition(changes[from].order) == 0 {
			to++
		}
		var present [kindTombstone]bool // by kind: an update may remove and add the same row
		for i := from; i < to; i++ {
			if x := &changes[i]; x.flags&(flagReplayed|flagNoPosition) == 0 {
				present[x.kind] = true
			}
		}
		for i := from; i < to; i++ {
			x := changes[i]
			if x.flags&(flagReplayed|flagNoPosition) == flagReplayed {
				if present[x.kind] || x.order.commit <= c.snapshotLSN {
					continue
				}
				present[x.kind] = true
			}
			kept = append(kept, x)
		}
		from = to
	}
	return kept
}
