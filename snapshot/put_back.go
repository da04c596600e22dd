package snapshot

// PutBack undoes the last call of Next, which must have returned a row, so that the progress ends before that row. It
// reports whether it could: the row must be from a range of an outbox table's keys.
func (m *Merger) PutBack() bool {
	ch, t := m.lastChunk, m.tables[m.row.Table]
	if t == nil || !t.def.Outbox {
		return false
	}
	r := ch.Order.span
	if r == nil || r.pages != nil || r.last != ch {
		return false
	}
	ch.cursor--
	t.rows--
	t.headway.covered--
	r.After = ch.Order.After // somebody may have asked for the progress since Next
	r.advance()
	return true
}
