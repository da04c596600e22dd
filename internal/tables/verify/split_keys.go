package verify

import "slices"

// splitKey is a key whose last record in one partition is a row, and whose last record of all is in another partition.
// Consumers may apply that row last, and compaction keeps it for good.
type splitKey struct {
	row, last order
	erased    bool // the last record is no row
}

// leftBehind finds out whether a key is split. Truncates do not count, because Kafka keeps the rows before them.
func leftBehind(changes []change) (_ splitKey, found bool) {
	if !spansPartitions(changes) {
		return splitKey{}, false
	}
	// Another program's record has no order across partitions. It is reported for what it does to the row.
	isUnordered := func(x change) bool { return x.flags&flagNoPosition != 0 }
	kept := slices.DeleteFunc(slices.Clone(remaining(asConsumed(changes), nil)), isUnordered)
	for _, live := range liveIn(kept) {
		if last := kept[len(kept)-1].order; live.partition != last.partition && !live.byPosition {
			return splitKey{row: live, last: last, erased: !isAlive(kept)}, true
		}
	}
	return splitKey{}, false
}

// accepts reports whether an operator has accepted a split key. That never covers an erased row.
func (c *comparison) accepts(k splitKey) bool { return !k.erased && c.accepted.covers(c.topic, k.row) }

func spansPartitions(changes []change) bool {
	return slices.ContainsFunc(changes, func(x change) bool { return x.order.partition != changes[0].order.partition })
}

// reportingSplits wraps the audit's comparer of a table. It does not compare a key that is in two partitions, because
// no record could repair that key.
func (p *auditPass) reportingSplits(compare keyComparer) keyComparer {
	return func(c *comparison, w *worker, key []byte, changes []change, rows []row) {
		switch k, found := leftBehind(changes); {
		case !found || c.accepts(k):
			compare(c, w, key, changes, rows)
		case c.digests: // this pass has only the key's hash
			c.deferKey(w, key)
		default:
			p.found.add(Difference{Kind: kindDisordered, Key: key, Where: k.row.in(c.topic)}, k.row)
		}
	}
}

// reportSplit adds a key that is in two partitions to the report.
func (c *comparison) reportSplit(w *worker, key []byte, changes []change) {
	k, found := leftBehind(changes)
	if !found {
		return
	}
	accepted := c.accepts(k)
	w.addLasting(Difference{
		Kind: kindDisordered, Key: key, Where: k.row.in(c.topic) + ", and in another partition at " + k.last.in(c.topic),
	}, accepted)
	if !accepted {
		w.report.split++
	}
}
