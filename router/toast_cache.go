package router

import (
	"bytes"
	"container/list"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	// By default PostgreSQL moves values out of rows over 2 kB, and only those larger than a TOAST pointer. Smaller
	// ones are not remembered; a wrong guess costs a query.
	minToastRow   = 1024
	minToastValue = 24

	// What a remembered row and each of its columns take besides the text.
	toastRowOverhead    = 200
	toastColumnOverhead = 24
)

// toastRow holds the values of a row that may be TOASTed.
type toastRow struct {
	key    string
	values [][]byte       // by column; nil if unknown
	readIn checkpoint.XID // the last transaction for which one was read from the table
	// incomplete means that its last record lacks a value, and has left that to the next change.
	incomplete bool
}

func (t toastRow) value(column int) []byte {
	if t.values == nil {
		return nil
	}
	return t.values[column]
}

// update returns t with the given columns of row. toasted means that the row is known to have TOASTed values.
// It returns the zero value instead of copying a value that exceeds the cache's limit.
func (t toastRow) update(row replication.Tuple, columns []int, toasted bool, limit int) toastRow {
	size := 0
	for i := range row {
		size += len(row[i].Text)
	}
	if size < minToastRow && !toasted {
		return toastRow{}
	}
	if t.values == nil {
		t.values = make([][]byte, len(row))
	}
	for _, i := range columns {
		switch text := row[i].Text; {
		case len(text) < minToastValue:
			t.values[i] = nil
		case len(text) > limit:
			return toastRow{}
		case !bytes.Equal(t.values[i], text):
			t.values[i] = bytes.Clone(text)
		}
	}
	return t
}

func (t toastRow) size() int {
	n := toastRowOverhead + len(t.key)
	for _, v := range t.values {
		n += toastColumnOverhead + cap(v)
	}
	return n
}

// toastCache holds the most recently changed rows.
type toastCache struct {
	rows  map[string]*list.Element
	order list.List // of toastRow, oldest first
	bytes int
}

// remove removes and returns a row, or the zero value.
func (c *toastCache) remove(key []byte) toastRow {
	e := c.rows[string(key)]
	if e == nil {
		return toastRow{}
	}
	return c.evict(e)
}

// keep returns a row, or the zero value, and makes it the last to be evicted.
func (c *toastCache) keep(key []byte) toastRow {
	e := c.rows[string(key)]
	if e == nil {
		return toastRow{}
	}
	c.order.MoveToBack(e)
	return e.Value.(toastRow)
}

func (c *toastCache) evict(e *list.Element) toastRow {
	row := c.order.Remove(e).(toastRow)
	delete(c.rows, row.key)
	c.bytes -= row.size()
	return row
}

// add stores a row whose key is not in the cache, and evicts others to stay within limit bytes.
func (c *toastCache) add(key []byte, row toastRow, limit int) {
	if row.values == nil {
		return
	}
	if row.key = string(key); row.size() > limit {
		return
	}
	if c.rows == nil {
		c.rows = map[string]*list.Element{}
	}
	c.rows[row.key] = c.order.PushBack(row)
	for c.bytes += row.size(); c.bytes > limit; {
		c.evict(c.order.Front())
	}
}
