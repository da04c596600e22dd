package verify

import "slices"

// findDuplicates finds records that are in the topic more than once. A change has a unique position, and the rows
// of one snapshot chunk have the same timestamp. changes must be sorted by position.
func findDuplicates(changes []change, found func(x, first *change)) {
	for from := 0; from < len(changes); {
		to := from + 1
		for to < len(changes) && changes[to].order.comparePosition(changes[from].order) == 0 {
			to++
		}
		if x := &changes[from]; x.order.seq == snapshotSeq && x.sum == 0 {
			from = to // rows of a keyless table may be equal
			continue
		}
		for i := from + 1; i < to; i++ {
			for j := from; j < i; j++ {
				if same(&changes[j], &changes[i]) {
					found(&changes[i], &changes[j])
					break
				}
			}
		}
		from = to
	}
}

// same reports whether two records at one position are the same record.
func same(a, b *change) bool {
	switch {
	case (a.flags|b.flags)&(flagReplayed|flagNoPosition|flagUnsure) != 0, a.kind != b.kind:
		return false
	case a.order.seq == snapshotSeq:
		return a.sum == b.sum && a.sum != 0
	}
	return a.op == b.op
}

// reportDuplicates adds duplicate records to the report.
func (c *comparison) reportDuplicates(w *worker, changes []change) {
	findDuplicates(changes, func(x, first *change) {
		d := Difference{
			Kind: kindDoubled, Key: x.key, Topic: x.row,
			Where: c.where(x.order) + ", duplicate of " + c.where(first.order),
		}
		w.addLasting(d, c.accepted.covers(c.topic, x.order) && c.accepted.covers(c.topic, first.order) ||
			c.superseded(x, changes))
	})
}

// superseded reports whether a repair of its key, or the truncate of a read, follows a record in its partition. Neither
// is part of the stream's ordinary work, so a fault of that still counts.
func (c *comparison) superseded(x *change, changes []change) bool {
	o := x.order
	if t, ok := c.truncated[o.partition]; ok && t.seq == snapshotSeq && t.offset > o.offset {
		return true
	}
	return slices.ContainsFunc(changes, func(y change) bool {
		return y.flags&flagRepair != 0 && y.order.partition == o.partition && y.order.offset > o.offset &&
			y.order.comparePosition(o) != 0
	})
}

// addLasting reports a doubled or disordered record. No later record can remove it from the topic. So once it is dealt
// with, it is counted apart from the differences.
func (w *worker) addLasting(d Difference, accepted bool) {
	if !accepted {
		w.report.add(d, false)
		return
	}
	if w.report.Accepted++; w.report.firstAccepted == "" {
		w.report.firstAccepted = d.Kind + " " + d.Key.String() + " at " + d.Where
	}
}
