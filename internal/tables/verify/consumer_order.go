package verify

import (
	"cmp"
	"slices"
)

// A consumer applies the records of a partition by offset, whatever their positions are. So positions only order the
// records of a key that are in different partitions.
//
// Plain verify makes one exception. A live topic can hold old changes that an earlier release replayed into it. They
// were meant for consumers that go by position, so they take their original places. A repair cannot know the consumers,
// and is right for both kinds.

// keepsPosition reports whether a record with these flags is ordered by its position alone.
func (c *comparison) keepsPosition(flags byte) bool {
	return flags&flagReplayed != 0 && !c.foldsReplays
}

// follows reports whether a record is applied after another one of its partition.
func (o order) follows(p order) bool {
	if o.byPosition || p.byPosition {
		return o.compare(p) > 0
	}
	return o.offset > p.offset
}

// folded returns the changes that make up the state of a key, in the order in which a consumer applies them. A record
// that follows a later change gets the position of that change. changes must be sorted by position, and is not modified.
func (c *comparison) folded(changes []change) []change { return c.afterTruncate(asConsumed(changes)) }

// asConsumed returns the changes of a key in the order of folded.
func asConsumed(changes []change) []change {
	byOffset := func(a, b change) int { return cmp.Compare(a.order.offset, b.order.offset) }
	if slices.IsSortedFunc(changes, byOffset) {
		return changes
	}
	changes = slices.Clone(changes)
	slices.SortFunc(changes, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.order.partition, b.order.partition), byOffset(a, b))
	})
	var highest order
	for i := range changes {
		switch o := &changes[i].order; {
		case o.partition != highest.partition || o.compare(highest) > 0:
			highest = *o
		case !o.byPosition:
			o.commit, o.seq, o.written = highest.commit, highest.seq, highest.written
		}
	}
	slices.SortFunc(changes, func(a, b change) int { return a.order.compare(b.order) })
	return changes
}

// afterTruncate returns the changes of a key that no later truncate or sweep removed. Both apply to one partition. The
// key that a sweep deletes may be an old spelling, whose row lives on in another partition.
func (c *comparison) afterTruncate(changes []change) []change { return remaining(changes, c.truncated) }

// remaining is afterTruncate with the last truncate of each partition.
func remaining(changes []change, truncated map[int32]order) []change {
	sweeps := func(x change) bool { return x.flags&flagRepair != 0 && x.kind != kindSet }
	swept := slices.ContainsFunc(changes, sweeps)
	if len(truncated) == 0 && !swept {
		return changes
	}
	kept := changes[:0:0]
	for _, x := range changes {
		if sweeps(x) {
			kept = slices.DeleteFunc(kept, func(old change) bool { return old.order.partition == x.order.partition })
		} else if t, ok := truncated[x.order.partition]; !ok || x.order.follows(t) {
			kept = append(kept, x)
		}
	}
	return kept
}

// rewound reports whether a replay has put an older record at the end of a key's partition.
func rewound(changes []change) bool {
	return slices.ContainsFunc(changes, func(x change) bool {
		last := changes[len(changes)-1].order
		return x.order.byPosition && x.order.partition == last.partition && x.order.offset > last.offset
	})
}
