package verify

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// column holds one column's value in the table and in the topic.
type column struct {
	name, table []byte
	topic       []byte // nil until a record with this column is found
}

// compareColumns compares a key's row with the result of folding its records.
func compareColumns(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	uncertain := anyUncertain(changes)
	if !c.final && (uncertain || c.lacksPreviousKey(changes)) {
		c.deferKey(w, key) // until it stops changing
		return
	}
	c.reportDuplicates(w, changes)
	if w.excuseLeftOut(changes, rows) || c.excuseExpired(w, changes, rows) {
		return
	}
	if rewound(changes) {
		w.report.rewound++
	}
	c.reportSplit(w, key, changes)
	changes = c.folded(changes)
	// If the visibility of the last records is uncertain, the row may match the state before any of them.
	for n := len(changes); n > 0 && changes[n-1].flags&flagUncertain != 0; n-- {
		if c.equal(w, changes[:n-1], rows) {
			w.report.Compared += int64(len(rows))
			w.report.Equal += int64(len(rows))
			w.report.changing++
			return
		}
	}
	alive := isAlive(changes)
	switch {
	case len(rows) == 0 && !c.isExtra(w, changes):
		return
	case !alive:
		w.report.Compared++
		c.addMismatch(w, Difference{Kind: kindMissing, Key: key, Table: rows[0].value}, uncertain)
		return
	case len(rows) == 0:
		last := &changes[len(changes)-1]
		w.report.Compared++
		c.addMismatch(w, Difference{Kind: kindExtra, Key: key, Topic: last.row, Where: last.order.in(c.topic)}, uncertain)
		return
	}
	w.report.Compared++
	for _, r := range rows { // more than one if the columns in source.keys are not unique
		if bytes.Equal(changes[len(changes)-1].row, r.value) {
			w.report.Equal++
			return
		}
	}
	r := rows[0]
	if !w.expand(r.value) {
		c.addMismatch(w, Difference{Kind: kindDiffering, Key: key, Table: r.value, Topic: changes[len(changes)-1].row},
			uncertain)
		return
	}
	if c.judgeLast(w, r, changes[len(changes)-1]) {
		return
	}
	moved := c.fill(w, changes)
	c.finishRow(w, r, moved, uncertain)
}

// lacksPreviousKey reports whether a row moved from a key that the previous pass did not know. This pass has no
// records for such a key.
func (c *comparison) lacksPreviousKey(changes []change) bool {
	for i := range changes {
		if x := &changes[i]; x.flags&flagMoved != 0 && !c.only.has(c.hash(x.previous)) {
			return true
		}
	}
	return false
}

func isAlive(changes []change) bool {
	return len(changes) > 0 && changes[len(changes)-1].kind == kindSet
}

// isOurs reports whether records end in a row that is certainly the table's.
func isOurs(changes []change) bool {
	return isAlive(changes) && changes[len(changes)-1].flags&flagUnsure == 0
}

// isExtra reports whether the records of a key without a row are a difference. It counts a key that is not judged.
func (c *comparison) isExtra(w *worker, changes []change) bool {
	if isAlive(changes) && !isOurs(changes) {
		w.report.unsure++
	}
	return isOurs(changes) && !c.keeps(w, changes) && !c.mayBeTruncated(w, changes[len(changes)-1:])
}

// equal reports whether the records fold to the row, or to no row if rows is empty.
func (c *comparison) equal(w *worker, changes []change, rows []row) bool {
	if alive := isAlive(changes); !alive || len(rows) == 0 {
		return !alive && len(rows) == 0
	}
	if !w.expand(rows[0].value) || c.fill(w, changes) != nil {
		return false
	}
	for i := range w.columns {
		if !c.matches(&w.columns[i]) {
			return false
		}
	}
	return true
}

// expand lists the columns of a row.
func (w *worker) expand(value []byte) bool {
	w.columns = w.columns[:0]
	m := fold.Object(value)
	for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
		w.columns = append(w.columns, column{name: name, table: v})
	}
	return !m.Bad
}

// fill walks backwards through a key's records until it has a value for each column; a column that a record omits
// keeps its earlier value. It stops at a delete or a key change. It returns the key change if columns are still
// missing, because their values are under the previous key.
func (c *comparison) fill(w *worker, changes []change) (moved *change) {
	open := 0
	for i := range w.columns {
		switch k := &w.columns[i]; {
		case slices.Contains(c.ignored, string(k.name)):
			k.topic = k.table
		case k.topic == nil:
			open++
		}
	}
	for i := len(changes) - 1; i >= 0 && open > 0; i-- {
		x := &changes[i]
		if x.kind != kindSet {
			return nil
		}
		next := 0 // columns are usually in the same order on both sides
		m := fold.Object(x.row)
		for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
			at := w.find(name, next)
			if at < 0 {
				continue // a column that was dropped
			}
			next = at + 1
			k := &w.columns[at]
			if k.topic != nil || c.isPlaceholder(k, v) {
				continue
			}
			k.topic = v
			open--
		}
		if x.flags&flagMoved != 0 {
			if open == 0 {
				return nil
			}
			return x
		}
	}
	return nil
}

// find returns the index of the named column, or -1. It tries next first.
func (w *worker) find(name []byte, next int) int {
	if next < len(w.columns) && bytes.Equal(w.columns[next].name, name) {
		return next
	}
	for i := range w.columns {
		if bytes.Equal(w.columns[i].name, name) {
			return i
		}
	}
	return -1
}

// isPlaceholder reports whether v is the marker for an unchanged TOAST value. If the table has the same text in
// that column, it is a real value.
func (c *comparison) isPlaceholder(k *column, v []byte) bool {
	mark, ok := c.placeholders[string(k.name)]
	return ok && bytes.Equal(mark, v) && !bytes.Equal(k.table, v)
}

// finishRow compares the columns after fill. A column that is in no record was added after the row's last record.
// It counts as equal if the table has the default that PostgreSQL uses for older rows. moved, if not nil, is the
// key change that leads to the missing columns.
func (c *comparison) finishRow(w *worker, r row, moved *change, uncertain bool) {
	switch {
	case moved == nil || c.sampled:
	case c.only.has(c.hash(moved.previous)):
		req := carry{previous: moved.previous, before: moved.order, found: w.found(), row: r}
		if uncertain {
			req.flags = flagUncertain
		}
		w.carries = append(w.carries, req.append(nil))
		w.report.Compared-- // counted when the carry is resolved
		return
	case !c.final:
		c.deferKey(w, r.key)
		w.report.Compared--
		return
	}
	d := Difference{Kind: kindDiffering, Key: r.key, id: r.id}
	var table, topic []byte
	defaulted, trimmed, unknown := false, false, false
	for i := range w.columns {
		k := &w.columns[i]
		if c.matches(k) {
			trimmed = trimmed || string(k.topic) == trimmedValue
			continue
		}
		if k.topic == nil {
			if r.leftOut { // it has only had updates, which omit unchanged TOAST values
				continue
			}
			if moved != nil {
				w.report.partial = true // its previous key was not read
				continue
			}
			if fold.IsNull(k.table) {
				defaulted = true
				continue
			}
			if c.retention.hides || c.audit.lacksColumns() {
				unknown = true
				continue
			}
		}
		d.Columns = append(d.Columns, unquote(k.name))
		table = appendMember(table, k.name, k.table)
		if k.topic != nil {
			topic = appendMember(topic, k.name, k.topic)
		}
	}
	if defaulted {
		w.report.defaulted++
	}
	if trimmed {
		w.report.trimmed++
	}
	if unknown && len(d.Columns) == 0 {
		w.report.unknown++
		return
	}
	if len(d.Columns) == 0 {
		w.report.Equal++
		return
	}
	d.Table, d.Topic = closeObject(table), closeObject(topic)
	c.addMismatch(w, d, uncertain)
}

// resolveCarry completes a row from the records of its previous key, which are in w.
func (c *comparison) resolveCarry(w *worker, req carry) {
	var changes []change
	for _, x := range c.afterTruncate(w.changes) {
		if bytes.Equal(x.key, req.previous) && x.order.comparePosition(req.before) < 0 {
			changes = append(changes, x)
		}
	}
	w.expand(req.row.value)
	next := 0
	m := fold.Object(req.found)
	for name, v, ok := m.Next(); ok; name, v, ok = m.Next() {
		if at := w.find(name, next); at >= 0 {
			w.columns[at].topic = v
			next = at + 1
		}
	}
	moved := c.fill(w, changes)
	uncertain := req.flags&flagUncertain != 0 || anyUncertain(changes)
	if uncertain && !c.final {
		c.deferKey(w, req.row.key)
		return
	}
	w.report.Compared++
	c.finishRow(w, req.row, moved, uncertain)
}

// unquote decodes a JSON string.
func unquote(name []byte) string {
	var text string
	if json.Unmarshal(name, &text) != nil {
		return string(name)
	}
	return text
}

// found returns the columns found so far as a JSON object.
func (w *worker) found() []byte {
	var b []byte
	for i := range w.columns {
		if w.columns[i].topic != nil {
			b = appendMember(b, w.columns[i].name, w.columns[i].topic)
		}
	}
	return closeObject(b)
}

func appendMember(dst, name, value []byte) []byte {
	if len(dst) == 0 {
		dst = append(dst, '{')
	} else {
		dst = append(dst, ',')
	}
	dst = append(append(dst, name...), ':')
	return append(dst, value...)
}

func closeObject(b []byte) []byte {
	if len(b) == 0 {
		return []byte("{}")
	}
	return append(b, '}')
}
