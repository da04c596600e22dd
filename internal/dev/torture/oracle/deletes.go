package oracle

import "slices"

// deleteRun is the streamed deletes and tombstones of a key between two of its rows.
type deleteRun struct {
	after               Row // zero if the topic has no earlier row
	deletes, tombstones []item
}

// deletedOnce checks that no delete or tombstone is repeated. They have no stamp, and the fold ignores a second one.
func (j *judge) deletedOnce(t *Table, items []item) {
	runs := map[place]deleteRun{}
	for _, it := range items {
		at := place{it.Topic, it.Partition, string(it.Key)}
		switch {
		case it.op == 'c', it.op == 'r':
			if it.Key == nil {
				at.key = inBag(it.row.Ver)
			}
			j.judgeRun(t, runs[at], it.row.Ver)
			runs[at] = deleteRun{after: it.row}
		case it.op != 'd', it.position.Snapshot:
		case t.sentUnder(Restore, it): // the journal has lost the deletes that were taken back
		default:
			if it.Key == nil {
				at.key = inBag(it.oldVer)
			}
			runs[at] = runs[at].with(it)
		}
	}
	for _, run := range runs {
		j.judgeRun(t, run, Open)
	}
}

func (r deleteRun) with(it item) deleteRun {
	if it.Value == nil {
		r.tombstones = append(r.tombstones, it)
	} else {
		r.deletes = append(r.deletes, it)
	}
	return r
}

// judgeRun requires a position and a removal for each delete. A run has several if the inserts between them have no
// record, as in a gap. next is the stamp of the key's next row.
func (j *judge) judgeRun(t *Table, run deleteRun, next int64) {
	for _, list := range [][]item{run.deletes, run.tombstones} {
		if len(list) < 2 {
			continue
		}
		distinct := slices.CompactFunc(slices.Clone(list), func(a, b item) bool { return a.position == b.position })
		unfounded := run.after.Ver != 0 && len(list) > j.removals(t, run.after, next)
		if unfounded || len(distinct) < len(list) {
			j.wrong("doubled", list[len(list)-1].Where(), "the delete of key %s is also at %s", list[0].Key, list[0].Where())
		}
	}
}

// removals counts how often the id of a row has left its table or its row filter, up to the version with the stamp next.
func (j *judge) removals(t *Table, from Row, next int64) (n int) {
	for _, c := range j.Journal {
		switch {
		case c.Tag != t.Tag, c.OldID != from.ID, c.OldVer < from.Ver, c.OldVer >= next:
		case c.Op == 'd', c.ID != c.OldID, !t.visible(c.ID, c.Ver):
			n++
		}
	}
	return n
}
