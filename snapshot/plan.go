package snapshot

import (
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
)

// plan executes an OrderPlan.
func (w *reader) plan(o *Order, d *description) error {
	c := d.chunk(o)
	byPages, err := w.choosesPages(o, d)
	if err != nil {
		return w.classify(err, o, d.table.ref(), true)
	}
	if byPages {
		c.Pages = &checkpoint.PageRange{}
		w.r.o.Logger.Info().Str("table", o.Table.String()).Msg("reading table in physical order")
	} else if o.Pieces > 1 && !d.shape.Whole && len(d.keys) > 0 {
		if c.Splits, err = w.splits(o, d); err != nil {
			return w.classify(err, o, d.table.ref(), true)
		}
	}
	if err := w.readEnd(c, d); err != nil {
		return err
	}
	if err := w.readRanks(c, d); err != nil {
		return err
	}
	if err := w.commit(); err != nil {
		return err
	}
	w.send(c)
	return nil
}

// readEnd sets c.End and c.ceiling, if the order asks for them.
func (w *reader) readEnd(c *Chunk, d *description) error {
	if !c.Order.End || d.shape.Whole || len(d.keys) == 0 {
		return nil
	}
	sql := d.endSQL(d.keys)
	if c.Order.asksCeiling && len(d.keys) > 1 {
		sql += "; " + d.endSQL(d.keys[1:2])
	}
	results, err := w.simple(sql)
	if err != nil {
		return w.classify(err, c.Order, d.table.ref(), false)
	}
	for _, row := range results[0].Rows {
		c.End = texts(row)
	}
	if len(results) > 1 && c.End != nil {
		c.ceiling = string(results[1].Rows[0][0])
	}
	return nil
}

// texts converts a row without nulls to strings.
func texts(row [][]byte) []string {
	list := make([]string, len(row))
	for i, value := range row {
		list[i] = string(value)
	}
	return list
}

// splits samples pages of a large table.
func (w *reader) splits(o *Order, d *description) ([][]string, error) {
	oid := strconv.FormatUint(uint64(o.Table.OID), 10)
	results, err := w.simple(`SELECT coalesce(sum(pg_catalog.pg_relation_size(t.oid)), 0)::int8::text
  FROM (SELECT ` + oid +
		`::oid UNION SELECT relid::oid FROM pg_catalog.pg_partition_tree(` + oid + `) WHERE isleaf) AS t(oid)`)
	if err != nil {
		return nil, err
	}
	size, err := strconv.ParseFloat(string(results[0].Rows[0][0]), 64)
	if err != nil || size < float64(o.Pieces)*minSplit {
		return nil, nil
	}
	percent := min(percentAll, percentAll*samplePages*float64(o.Pieces)/(size/pageSize))
	if results, err = w.simple(d.splitsSQL(o, percent)); err != nil {
		return nil, err
	}
	var splits [][]string
	for _, row := range results[0].Rows {
		splits = append(splits, texts(row))
	}
	return splits, nil
}
