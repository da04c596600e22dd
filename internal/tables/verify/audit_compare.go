package verify

import (
	"bytes"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// openAudit adapts the comparison once the table's shape is known.
func (c *tablePass) openAudit() {
	if c.audit == nil {
		return
	}
	p, k := c.audit, &c.comparison
	p.keyless, p.partial = c.keyless, p.task.To-p.task.From < tablestate.AuditSlots && c.first() && !c.keyless
	k.budget = c.o.Memory / 2 // nothing is read meanwhile
	compare := k.compareKey
	switch {
	case c.table.Outbox:
		compare = p.compareEvents(compare)
	case c.keyless: // it is read under one snapshot
	case p.search() != nil:
		compare = p.compareForRepair
	case c.digests:
		compare = p.reportingSplits(p.compareDigests)
	default:
		compare = p.reportingSplits(p.compareColumns)
	}
	k.sampled = p.partial
	k.compareKey = func(k *comparison, w *worker, key []byte, changes []change, rows []row) {
		compare(k, w, key, changes, rows)
		p.current = order{}
		p.ticks++
		if p.ticks%paceEvery == 0 {
			_ = p.pace() // comparison.part returns the same error
		}
	}
}

// window converts the visibility of a record in the first snapshot. If that does not see it, a later chunk may.
func (s *records) window(seen, uncertain bool) (_, _ bool) {
	if s.audit == nil || s.keyless {
		return seen, uncertain
	}
	return true, uncertain || !seen
}

// garbage handles a record that cannot be parsed. It takes the place of its key's row, unless others may have written it.
func (s *records) garbage(r *kgo.Record) error {
	if others, err := s.owner.OthersWrite(); err != nil || others || s.neighbors || s.keyless || r.Key == nil {
		return err
	}
	c := &s.change
	c.key, c.kind = s.withoutSchema(r.Key), kindTombstone
	if s.audit.search() != nil && c.flags&flagNoPosition == 0 { // a connector wrote it, in a former format
		c.kind, c.flags, c.row = kindSet, c.flags|flagUnsure, []byte("{}")
	}
	if r.Offset >= s.begin[r.Partition] {
		c.flags |= flagUncertain
	}
	return s.put()
}

// lacksRows reports whether a row without a record is in order.
func (p *auditPass) lacksRows() bool {
	return p != nil && !p.task.Strict && (p.loss.expired || p.task.Unread || p.noSnapshot)
}

// lacksColumns reports whether a column that is in no record is not known, instead of a difference.
func (p *auditPass) lacksColumns() bool { return p.lacksRows() || p != nil && p.lastOnly() }

// lastOnly reports whether only the last record of a key counts. Compaction may remove any other during the read.
func (p *auditPass) lastOnly() bool { return p.loss.compacted && !p.task.Strict }

// excused reports whether a key needs no comparison, and counts it.
func (p *auditPass) excused(c *comparison, w *worker, changes []change, rows []row) bool {
	deadLetter := len(rows) > 0 && len(rows[0].value) == 0
	unrecorded := len(changes) == 0 && p.lacksRows() && c.retention.owed(rows) == 0
	if deadLetter || unrecorded {
		p.found.unchecked += int64(len(rows))
		return true
	}
	return w.excuseLeftOut(changes, rows)
}

// cutUncertain splits the records of a key before the first that may be newer than its row.
func cutUncertain(changes []change) (certain, uncertain []change) {
	if i := slices.IndexFunc(changes, func(x change) bool { return x.flags&flagUncertain != 0 }); i >= 0 {
		return changes[:i], changes[i:]
	}
	return changes, nil
}

// compareDigests accepts a row that equals its key's state at any moment of the read, and defers the others.
func (p *auditPass) compareDigests(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	if p.excused(c, w, changes, rows) {
		return
	}
	live := c.folded(changes)
	certain, uncertain := cutUncertain(live)
	if len(rows) == 0 && (len(uncertain) > 0 || !c.isExtra(w, certain)) {
		return
	}
	if !hasDigest(live, len(certain), rows) {
		c.deferKey(w, key)
	}
}

// hasDigest reports whether a key has had its row after the certain records, or after any later one.
func hasDigest(live []change, certain int, rows []row) bool {
	for n := max(certain, 1); n <= len(live) && len(rows) == 1; n++ {
		if bytes.HasPrefix(live[n-1].row, rows[0].value) && endsComplete(live[:n]) {
			return true
		}
	}
	return false
}

// compareColumns compares those columns of a row that no uncertain record has. They have not changed during the read.
func (p *auditPass) compareColumns(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	if p.excused(c, w, changes, rows) {
		return
	}
	live := c.folded(changes)
	certain, uncertain := cutUncertain(live)
	replaces := func(x change) bool { return x.kind != kindSet || x.flags&flagMoved != 0 }
	if anyUncertain(changes) && (len(rows) != 1 || len(uncertain) == 0 || p.lastOnly() || !isAlive(certain) ||
		slices.ContainsFunc(uncertain, replaces)) {
		return // the stream has replaced whatever the topic had before
	}
	if len(changes) > 0 {
		p.current = changes[len(changes)-1].order
	}
	if len(live) > 0 {
		p.current = live[len(live)-1].order
	}
	switch alive := isAlive(certain); {
	case len(rows) == 0 && !c.isExtra(w, certain):
	case !alive:
		c.addMismatch(w, Difference{Kind: kindMissing, Key: key, id: rows[0].id}, false)
	case len(rows) == 0:
		c.addMismatch(w, Difference{Kind: kindExtra, Key: key, Where: p.current.in(c.topic), live: liveIn(certain)}, false)
	default:
		p.compareRow(c, w, certain, uncertain, rows)
	}
}

func (p *auditPass) compareRow(c *comparison, w *worker, certain, uncertain []change, rows []row) {
	last, r := certain[len(certain)-1], rows[0]
	switch {
	case slices.ContainsFunc(rows, func(r row) bool { return bytes.Equal(last.row, r.value) }):
		return
	case !w.expand(r.value):
		c.addMismatch(w, Difference{Kind: kindDiffering, Key: r.key, id: r.id}, false)
		return
	case len(uncertain) == 0 && c.judgeLast(w, r, last):
		return
	case p.lastOnly():
		last.flags &^= flagMoved
		certain = []change{last}
	case !c.final && c.lacksPreviousKey(certain):
		c.deferKey(w, r.key)
		return
	}
	c.fill(w, uncertain)
	for i := range w.columns {
		if k := &w.columns[i]; k.topic != nil {
			k.topic = k.table
		}
	}
	c.finishRow(w, r, c.fill(w, certain), false)
}

// liveIn returns the last record of a key in each partition in which that is a row.
func liveIn(changes []change) (live []order) {
	for _, x := range changes {
		live = slices.DeleteFunc(live, func(o order) bool { return o.partition == x.order.partition })
		if isOurs([]change{x}) {
			live = append(live, x.order)
		}
	}
	return live
}

// compareEvents wraps the comparer of an outbox. Another outbox may use the same ids in the topic, and other positions.
// So it ignores the order of events, and other content at another position.
func (p *auditPass) compareEvents(compare keyComparer) keyComparer {
	return func(c *comparison, w *worker, key []byte, changes []change, rows []row) {
		if isAggregate(changes) {
			return
		}
		ours := slices.IndexFunc(changes, func(x change) bool {
			return len(rows) == 0 || bytes.Equal(x.row, rows[0].event())
		})
		if ours >= 0 {
			event := changes[ours]
			changes = slices.DeleteFunc(changes, func(x change) bool {
				// Without a row, equal content may be a coincidence.
				same := len(rows) > 0 && bytes.Equal(x.row, event.row)
				return !same && x.order.comparePosition(event.order) != 0
			})
		}
		compare(c, w, key, changes, rows)
		for _, d := range w.report.Found {
			d.Columns = nil
			if d.Kind == kindMissing {
				d.id = rows[0].id
			}
			p.found.add(d, order{})
		}
		w.report.Found = nil
	}
}

// mismatch records a difference of a table. Only a keyless one can have an uncertain one.
func (p *auditPass) mismatch(d Difference, uncertain bool) {
	switch {
	case p.keyless && uncertain:
		p.found.unchecked++
	case p.keyless && d.Kind == kindMissing && p.expired:
		p.found.unchecked++
	case p.keyless:
		p.found.count(d.Kind, 1) // its key is the whole row
	case p.search() != nil:
		p.listRow(d)
	default:
		p.found.add(d, p.current)
	}
}
