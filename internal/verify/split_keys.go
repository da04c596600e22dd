package verify

// leftBehind returns a row that is the last record of its key in one partition, although the key has continued in
// another. Consumers may apply it last, and compaction keeps it for good. folded is the result of comparison.folded.
func leftBehind(folded []change) (row order, found bool) {
	if len(folded) < 2 {
		return row, false
	}
	current := folded[len(folded)-1].order.partition
	split := false
	for i := range folded {
		split = split || folded[i].order.partition != current
	}
	if !split {
		return row, false
	}
	for _, live := range liveIn(folded) {
		if live.partition != current && !live.byPosition {
			return live, true
		}
	}
	return row, false
}

// reportSplit adds a key that is in two partitions to the report.
func (c *comparison) reportSplit(w *worker, key []byte, folded []change) {
	row, found := leftBehind(folded)
	if !found {
		return
	}
	last := folded[len(folded)-1].order
	accepted := c.accepted.covers(c.topic, row)
	w.addLasting(Difference{
		Kind: kindDisordered, Key: key, Where: row.in(c.topic) + ", and in another partition at " + last.in(c.topic),
	}, accepted)
	if !accepted {
		w.report.split++
	}
}
