package verify

import "slices"

// cutPosition splits off the leading changes that have the same position.
func cutPosition(changes []change) (at, rest []change) {
	n := 1
	for n < len(changes) && changes[n].order.comparePosition(changes[0].order) == 0 {
		n++
	}
	return changes[:n], changes[n:]
}

// findDuplicates finds records that are in the topic more than once. A change has a unique position, and the rows
// of one snapshot chunk have the same timestamp. changes must be sorted by position.
func findDuplicates(changes []change, found func(x, first *change)) {
	for len(changes) > 0 {
		var at []change
		at, changes = cutPosition(changes)
		if at[0].order.seq == snapshotSeq && at[0].sum == 0 {
			continue // rows of a keyless table may be equal
		}
		for i := range at {
			for j := range i {
				if same(&at[j], &at[i]) {
					found(&at[i], &at[j])
					break
				}
			}
		}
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
			Where: x.order.in(c.topic) + ", duplicate of " + first.order.in(c.topic),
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
	w.report.Accepted++
	if w.report.firstAccepted == "" {
		w.report.firstAccepted = d.Kind + " " + d.Key.String() + " at " + d.Where
	}
}
