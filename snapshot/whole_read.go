package snapshot

// whole executes an OrderWhole in pieces. At most two pieces are in use at a time. Meanwhile the server waits, with
// its transaction open, unless delivery stalls.
func (w *reader) whole(o *Order, d *description) error {
	if o.Flushed {
		if err := w.waitForFlush(o, d.lsn); err != nil {
			return err
		}
	}
	slots := make(chan struct{}, 2)
	s := &sink{columns: len(d.shape.Relation.Columns), xmin: d.xmin, next: d.snapshot.Xmax, limit: o.Bytes,
		count: o.Rows, test: o.Test != ""}
	var rows Rows
	next := func() error {
		if o.Cancelled() {
			return errStop
		}
		if err := sendInTransaction(w, slots, struct{}{}); err != nil {
			return err
		}
		rows = w.r.getRows(s.columns)
		s.rows, s.xmins, s.passed = &rows, nil, nil
		return nil
	}
	sendPiece := func(last bool) error {
		c := d.chunk(o)
		c.Rows, c.Xmins, c.Passed, c.Last, c.slot = rows, s.xmins, s.passed, last, slots
		rows = Rows{}
		if !last {
			return sendInTransaction(w, w.r.chunks, c)
		}
		w.send(c)
		return w.ctx.Err()
	}
	s.full = func() error {
		if err := sendPiece(false); err != nil {
			return err
		}
		return next()
	}
	sql := d.selectSQL(o, "", "")
	if err := sendInTransaction(w, w.r.chunks, d.chunk(o)); err != nil {
		return err
	}
	w.headSent = true
	if err := next(); err != nil {
		return w.stopped(o, err)
	}
	if err := w.query(sql+"; COMMIT", s); err != nil {
		return w.stopped(o, w.classify(err, o, d.table.ref(), true))
	}
	return sendPiece(true)
}

// stopped sends the final chunk of a cancelled order. If the order is not cancelled, it returns err.
func (w *reader) stopped(o *Order, err error) error {
	if !o.Cancelled() || w.stalled {
		return err
	}
	w.rollback()
	w.send(&Chunk{Order: o, Last: true})
	return nil
}
