package snapshot

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
)

// leavesSQL selects the table %[1]d, or its partitions. The updates of a logged leaf are in the WAL. The role can
// read a readable one by its own name. A query on the root scans the same pages of every partition.
const leavesSQL = `
WITH leaf AS (
  SELECT c.oid, pg_catalog.pg_relation_filenode(c.oid) AS file,
         c.relam = ` + heap + ` AND c.relpersistence = 'p' AS logged,
         pg_catalog.has_table_privilege(c.oid, 'SELECT') AND pg_catalog.has_schema_privilege(c.relnamespace, 'USAGE')
           AND NOT pg_catalog.row_security_active(c.oid) AS readable
    FROM pg_catalog.pg_class c
   WHERE c.relkind <> 'p' AND c.oid = ANY (ARRAY(SELECT relid::pg_catalog.oid FROM pg_catalog.pg_partition_tree(%[1]d)
                                                 UNION SELECT %[1]d::pg_catalog.oid))
   ORDER BY c.oid OFFSET 0)`

// thrashesSQL is true for a table that takes over half of the server's cache, unless the statistics show that every key
// column (%[2]s) follows the pages. At 0.99, one row in a hundred is out of place, and costs a read of its own.
const thrashesSQL = `sum(pg_catalog.pg_relation_size(oid)) * 2 >
         pg_catalog.pg_size_bytes(pg_catalog.current_setting('shared_buffers'))
       AND (SELECT count(*) FROM pg_catalog.pg_stats WHERE attname IN (%[2]s) AND abs(correlation) >= 0.99
               AND schemaname = %[3]s AND tablename = %[4]s AND inherited = %[5]t) < %[6]d`

// fitsCacheSQL is true if the own file of the table $1 is too small for thrashesSQL, which takes long to plan.
const fitsCacheSQL = `pg_catalog.pg_relation_size($1) * 2 <=
         pg_catalog.pg_size_bytes(pg_catalog.current_setting('shared_buffers'))`

// choosesPages reports whether a plan chooses physical order.
func (w *reader) choosesPages(o *Order, d *description) (bool, error) {
	if o.order == orderAuto && d.fitsCache && !d.table.Partitioned {
		return false, nil
	}
	// A condition that qualifies a column with the root's schema does not work on a partition.
	conditions := o.Where + d.where
	if o.order == "" || d.shape.Whole || len(d.keys) == 0 || !d.updates || d.table.Partitioned &&
		strings.Contains(strings.ToLower(conditions), strings.ToLower(d.table.Schema)) {
		return false, nil
	}
	names := listOf(d.keys, func(k keyColumn) string { return Literal(k.Name) })
	results, err := w.simple(fmt.Sprintf(leavesSQL+" SELECT bool_and(logged AND readable), "+thrashesSQL+
		", sum(pg_catalog.pg_relation_size(oid)) FROM leaf", o.Table.OID, names,
		Literal(d.table.Schema), Literal(d.table.Name), d.table.Partitioned, len(d.keys)))
	if err != nil {
		return false, err
	}
	row := texts(results[0].Rows[0])
	chosen := row[0] == "t" && (o.order == orderPhysical || row[1] == "t")
	if !chosen || o.order == orderPhysical || conditions == "" {
		return chosen, nil
	}
	// A condition on the key may need only a few pages. The planner's unit is one page read in sequence.
	results, err = w.simple("SET LOCAL enable_sort = off; EXPLAIN (FORMAT JSON) " + d.rangeSQL(o, 0))
	if err != nil {
		return false, err
	}
	var plans [1]struct {
		Plan struct {
			Cost float64 `json:"Total Cost"`
		}
	}
	size, err := strconv.ParseFloat(row[2], 64)
	err = errors.Join(err, json.Unmarshal(results[1].Rows[0][0], &plans))
	return plans[0].Plan.Cost > size/pageSize, err
}

// pagesSQL returns the query of an order for pages. It finds the first leaf from the order's on that has pages. If that
// is another file, it sets c.Pages and returns "". A partition that was created without a grant is read through the
// root, because key order would repeat every row.
func (w *reader) pagesSQL(c *Chunk, d *description, limit int) (string, error) {
	o := c.Order
	results, err := w.simple(fmt.Sprintf(leavesSQL+`
SELECT pg_catalog.json_build_object('leaf', oid::int8, 'file', CASE WHEN logged AND %[3]t THEN file::int8 END, 'to',
         (pg_catalog.pg_relation_size(oid) / pg_catalog.current_setting('block_size')::int8) << %[4]d),
       CASE WHEN readable AND oid <> %[1]d::pg_catalog.oid THEN oid::pg_catalog.regclass END
  FROM leaf WHERE oid >= %[2]d::pg_catalog.oid AND pg_catalog.pg_relation_size(oid) > 0 ORDER BY oid LIMIT 1`,
		o.Table.OID, o.Pages.Leaf, d.updates, itemBits))
	var found checkpoint.PageRange
	if err == nil && len(results[0].Rows) > 0 {
		row := results[0].Rows[0]
		d.leaf, err = string(row[1]), json.Unmarshal(row[0], &found)
	}
	if err != nil {
		return "", err
	}
	if found.File != 0 && found.File == o.Pages.File && found.Leaf == o.Pages.Leaf {
		return d.placesSQL(o, *o.Pages, limit), nil
	}
	c.Pages, c.Last = &found, true
	if found.File != 0 { // a truncate may follow this chunk, so it must prove that rows can be read
		_, err = w.simple(d.placesSQL(o, checkpoint.PageRange{Leaf: found.Leaf, To: 1 << itemBits}, 1))
	}
	return "", err
}

// placesSQL selects the rows of r in the order of their places. Every scan of the pages has that order, unless it joins
// another scan in the middle. With a condition, the planner may use an index instead.
func (d *description) placesSQL(o *Order, r checkpoint.PageRange, limit int) string {
	tail := ""
	if d.filter+d.where+o.Where != "" {
		tail = " ORDER BY ctid"
	}
	if limit > 0 {
		tail += " LIMIT " + strconv.Itoa(limit)
	}
	const item = 1<<itemBits - 1
	within := fmt.Sprintf("ctid OPERATOR(pg_catalog.>=) '(%d,%d)' AND ctid OPERATOR(pg_catalog.<) '(%d,%d)'",
		r.From>>itemBits, r.From&item, r.To>>itemBits, r.To&item)
	if d.table.Partitioned && d.leaf == "" {
		within += fmt.Sprintf(" AND tableoid OPERATOR(pg_catalog.=) '%d'", r.Leaf)
	}
	return "SET LOCAL synchronize_seqscans = off; SET LOCAL enable_tidscan = on; SET LOCAL enable_seqscan = off; " +
		d.selectSQL(o, within, tail)
}

// parsePlace reads a ctid.
func parsePlace(text []byte) (uint64, bool) {
	page, item, _ := bytes.Cut(bytes.Trim(text, "()"), []byte(","))
	p, err1 := strconv.ParseUint(string(page), 10, 32)
	i, err2 := strconv.ParseUint(string(item), 10, itemBits)
	return p<<itemBits | i, err1 == nil && err2 == nil
}
