package snapshot

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// maxPinnedBytes limits the pinned keys of one query.
	maxPinnedBytes = 256 << 10
	// pinTime is how long a transaction begins further queries for keys. DDL waits for its lock, and the application
	// waits behind the DDL.
	pinTime = 250 * time.Millisecond
)

var errAltered = errors.New("the type of the key was altered")

// pin executes an order that pins the next keys of its range.
func (w *reader) pin(c *Chunk, d *description) (err error) {
	f := c.Order.pinning
	c.Order.pinning = nil // a retry must not build on this attempt, which a crash of the server may have undone
	if f == nil {
		f, err = newKeyFile(d.shape, c.Order.After, &w.r.keyFiles)
	}
	if err == nil {
		err = w.copyKeys(c, d, f)
	}
	if err == nil {
		err = w.commit()
	}
	if err != nil {
		f.release()
		return w.sendUnpinned(c, err)
	}
	c.Last = c.pinned == nil && c.pinning == nil
	return w.sendFlushed(c)
}

// copyKeys adds keys of the range to f. It sets c.pinning if more are left, and otherwise c.pinned.
func (w *reader) copyKeys(c *Chunk, d *description, f *keyFile) (err error) {
	if !f.fits(d.shape) {
		return errAltered
	}
	o, began := c.Order, time.Now()
	rows := &Rows{columns: len(d.keys)}
	s := &sink{rows: rows, columns: len(d.keys), count: w.r.rowLimit(o), limit: maxPinnedBytes}
	s.full = func() error { return f.add(rows) }
	for limit := max(1, o.Rows); ; limit *= 2 {
		before := f.count
		sql := "SELECT " + listOf(d.keys, keyColumn.quoted) + " FROM " + d.from() +
			where(d.inRange(f.last, o.To), d.filter, d.where, o.Where) + orderBy(d.keys)
		if err := w.query(sql+" LIMIT "+strconv.Itoa(limit), s); err != nil {
			return err
		}
		if err := f.add(rows); err != nil {
			return err
		}
		if f.count-before < limit {
			c.pinned, err = f.first()
			return err
		}
		if time.Since(began) >= pinTime {
			c.pinning = f
			return nil
		}
	}
}

// sendUnpinned sends a chunk without rows, after which the range is read without pinned keys. A retry might fail in
// the same way for ever.
func (w *reader) sendUnpinned(c *Chunk, cause error) error {
	if w.ctx.Err() != nil {
		return cause
	}
	w.rollback()
	c.pinned, c.pinning, c.pinFailure = nil, nil, cause.Error()
	if failed, ok := errors.AsType[*pgconn.PgError](cause); ok { // its message may quote a hidden key
		c.pinFailure = "the query failed with SQLSTATE " + failed.Code
	}
	w.r.o.Logger.Info().Str("table", c.Order.Table.String()).Str("cause", c.pinFailure).
		Msg("cannot list the keys of a growing table; its read includes new rows")
	w.send(c)
	return nil
}

// advancePinned sets the keys that are left after the rows of c. Until then, c.Last refers only to its order's keys.
func (c *Chunk) advancePinned() {
	asked := c.Order.pinned
	if !c.Last && c.Rows.Len() < len(asked.keys) {
		c.pinned = asked
		return
	}
	var err error
	if c.pinned, err = asked.following(); err != nil {
		c.pinFailure = err.Error()
	}
	c.Last = c.pinned == nil && err == nil
}

// pinnedSQL selects the rows of the order's pinned keys, in their order. OFFSET 0 leaves the planner only one index
// lookup for each key: the statistics of a table that grows this fast are wrong.
func (d *description) pinnedSQL(o *Order, limit int) string {
	names, types := []string{`"walrelay n"`}, []string{"0"}
	var conditions []string
	for i, k := range d.keys {
		name := quote("walrelay " + strconv.Itoa(i))
		names = append(names, name)
		conditions = append(conditions, k.expr()+" "+k.op(strategyEqual)+" "+name)
		if k.Cast == nil { // a first row of nulls gives the literals their types
			types = append(types, "(SELECT "+k.quoted()+" FROM "+d.from()+" WHERE false)")
		} else {
			types = append(types, "NULL")
		}
	}
	if o.After != nil { // a chunk may have ended among these keys
		conditions = append(conditions, "("+beyond(d.keys, o.After)+") IS TRUE")
	}
	var values strings.Builder
	for n, key := range o.pinned.keys {
		values.WriteString(", (" + strconv.Itoa(n+1))
		for i, k := range d.keys {
			values.WriteString(", " + k.value(key[i]))
		}
		values.WriteString(")")
	}
	sql := fmt.Sprintf(`SELECT "walrelay row".*
  FROM (VALUES (%s)%s ORDER BY 1) AS "walrelay key"(%s), LATERAL (%s) AS "walrelay row" ORDER BY "walrelay n"`,
		strings.Join(types, ", "), &values, strings.Join(names, ", "),
		d.selectSQL(o, strings.Join(conditions, " AND "), " OFFSET 0"))
	if limit > 0 {
		sql += " LIMIT " + strconv.Itoa(limit)
	}
	return sql
}
