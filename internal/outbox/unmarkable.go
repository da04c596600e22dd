package outbox

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
)

// span is a run of streamed rows, with both ends, of which a restart must mark none. Each of them has no event, because
// it is a dead letter or left out by where, or is marked already.
type span struct{ first, last rowID }

// spans is in the order of the stream. The checkpoint has their ends in After.Dead. A span of several rows is also in
// After.Skipped, whose ranges have no places.
type spans []span

// spansOf returns the spans of a checkpoint, and the ranges that an operator has skipped.
func spansOf(a checkpoint.After) (list spans, skipped []checkpoint.ChangeRange) {
	skipped = slices.Clone(a.Skipped)
	for i, change := range a.Dead {
		id := rowID{ChangeID: change}
		if len(a.DeadAt) > 0 {
			id.at = a.DeadAt[i]
		}
		if at := slices.Index(skipped, checkpoint.ChangeRange{From: a.Dead[max(i-1, 0)], To: change}); at >= 0 && i > 0 {
			list[len(list)-1].last, skipped = id, slices.Delete(skipped, at, at+1)
		} else {
			list = append(list, span{id, id})
		}
	}
	return list, skipped
}

// store adds the spans to a checkpoint.
func (s spans) store(a *checkpoint.After) {
	for _, x := range s {
		a.Dead, a.DeadAt = append(a.Dead, x.first.ChangeID), append(a.DeadAt, x.first.at)
		if x.last != x.first {
			a.Dead, a.DeadAt = append(a.Dead, x.last.ChangeID), append(a.DeadAt, x.last.at)
			a.Skipped = append(a.Skipped, checkpoint.ChangeRange{From: x.first.ChangeID, To: x.last.ChangeID})
		}
	}
	slices.SortFunc(a.Skipped, func(x, y checkpoint.ChangeRange) int { return x.From.Compare(y.From) })
}

// before returns how many spans end before a row.
func (s spans) before(id rowID) int {
	n, _ := slices.BinarySearchFunc(s, id, func(x span, id rowID) int { return x.last.compare(id) })
	return n
}

func (s spans) has(id rowID) bool {
	n := s.before(id)
	return n < len(s) && !id.before(s[n].first)
}

// joinDead joins the neighboring spans of the latest checkpoint that no unmarked row separates. A locked row then costs
// one span, however many rows without an event follow it.
func (t *Tracker) joinDead(at Progress) {
	sealed := t.dead.before(t.sealed)
	if sealed < maxStored/2 || t.resending(at) { // until then, not all unmarked rows are known
		return
	}
	rows, joined := t.open(), t.dead[:1]
	for _, x := range t.dead[1:sealed] {
		last := &joined[len(joined)-1]
		for len(rows) > 0 && (rows[0].state == rowDone || rows[0].id.IsZero() || rows[0].id.before(last.last)) {
			rows = rows[1:]
		}
		between := checkpoint.ChangeRange{From: last.last.ChangeID, To: x.first.ChangeID}
		skips := func(s checkpoint.ChangeRange) bool { return s.From.Before(between.To) && between.From.Before(s.To) }
		if len(rows) > 0 && rows[0].id.before(x.first) || slices.ContainsFunc(t.old.Skipped, skips) {
			joined = append(joined, x)
		} else {
			last.last = x.last
		}
	}
	t.dead = append(joined, t.dead[sealed:]...)
}
