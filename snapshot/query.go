package snapshot

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

func quote(ident string) string { return pgx.Identifier{ident}.Sanitize() }

// expr returns the column with the collation of its index.
func (k keyColumn) expr() string {
	if k.Enum {
		return quote(k.Name) + "::" + pgx.Identifier(k.Cast).Sanitize()
	}
	if k.Collation == nil {
		return quote(k.Name)
	}
	return quote(k.Name) + " COLLATE " + pgx.Identifier(k.Collation).Sanitize()
}

// value returns a key value as a literal. An untyped literal takes the column's type. That works without the type's
// name and without privileges on its schema.
func (k keyColumn) value(text string) string {
	if k.Cast == nil {
		return Literal(text)
	}
	return Literal(text) + "::" + pgx.Identifier(k.Cast).Sanitize()
}

// The strategies of btree (PostgreSQL documentation, "B-Tree Indexes").
const (
	strategyLess         = "1"
	strategyLessEqual    = "2"
	strategyEqual        = "3"
	strategyGreaterEqual = "4"
	strategyGreater      = "5"
)

// op returns the qualified operator of the key's index, or the built-in one if there is no index.
func (k keyColumn) op(strategy string) string {
	if op := k.Ops[strategy]; len(op) == 2 {
		return "OPERATOR(" + quote(op[0]) + "." + op[1] + ")" // an operator name needs no quoting
	}
	builtin := map[string]string{strategyLess: "<", strategyLessEqual: "<=", strategyEqual: "=",
		strategyGreaterEqual: ">=", strategyGreater: ">"}
	return "OPERATOR(pg_catalog." + builtin[strategy] + ")"
}

// beyond returns the condition for keys greater than key.
func beyond(columns []keyColumn, key []string) string {
	return compare(columns, key, strategyGreater)
}

// upTo returns the condition for keys up to and including key.
func upTo(columns []keyColumn, key []string) string {
	return compare(columns, key, strategyLessEqual)
}

// compare returns a row comparison, which can use all columns of the index. That is impossible if the columns'
// operators are in different schemas. It then compares column by column, and the index seeks by the first.
func compare(columns []keyColumn, key []string, strategy string) string {
	op := columns[0].op(strategy)
	same := true
	left, right := make([]string, len(columns)), make([]string, len(columns))
	for i, c := range columns {
		left[i], right[i] = c.expr(), c.value(key[i])
		same = same && c.op(strategy) == op
	}
	if len(columns) == 1 {
		return left[0] + " " + op + " " + right[0]
	}
	if same {
		return "(" + strings.Join(left, ", ") + ") " + op + " (" + strings.Join(right, ", ") + ")"
	}
	return compareEach(columns, key, strategy)
}

func compareEach(columns []keyColumn, key []string, strategy string) string {
	c, value := columns[0], columns[0].value(key[0])
	if len(columns) == 1 {
		return c.expr() + " " + c.op(strategy) + " " + value
	}
	wide, strict := strategyGreaterEqual, strategyGreater
	if strategy == strategyLessEqual {
		wide, strict = strategyLessEqual, strategyLess
	}
	return c.expr() + " " + c.op(wide) + " " + value + " AND (" + c.expr() + " " + c.op(strict) + " " + value +
		" OR " + compareEach(columns[1:], key[1:], strategy) + ")"
}

// oneOf returns the condition that matches any of the keys.
func oneOf(columns []keyColumn, keys [][]string) string {
	each := make([]string, len(keys))
	for i, key := range keys {
		parts := make([]string, len(columns))
		for j, c := range columns {
			parts[j] = c.expr() + " " + c.op(strategyEqual) + " " + c.value(key[j])
		}
		each[i] = strings.Join(parts, " AND ")
	}
	return strings.Join(each, "\n OR ")
}

// listOf returns the text of each column, separated by commas.
func listOf(columns []keyColumn, text func(keyColumn) string) string {
	list := make([]string, len(columns))
	for i, c := range columns {
		list[i] = text(c)
	}
	return strings.Join(list, ", ")
}

func (k keyColumn) quoted() string { return quote(k.Name) }

func orderBy(columns []keyColumn) string { return " ORDER BY " + listOf(columns, keyColumn.expr) }

// where joins the non-empty conditions. Each ends with a newline, which terminates a trailing SQL comment.
func where(conditions ...string) string {
	sql, keyword := "", " WHERE "
	for _, c := range conditions {
		if c != "" {
			sql, keyword = sql+keyword+"("+c+"\n)", " AND "
		}
	}
	return sql
}

// selectSQL selects the published columns, preceded by ctid, xmin and Order.Test if requested.
func (d *description) selectSQL(o *Order, condition, tail string) string {
	var list []string
	from := d.from()
	if d.leaf != "" {
		from = "ONLY " + d.leaf + " AS " + quote(d.table.Name)
	}
	if o.Pages != nil {
		list = append(list, "ctid")
	}
	if d.xmin {
		list = append(list, "xmin")
	}
	if o.Test != "" {
		list = append(list, "("+o.Test+"\n) IS TRUE")
	}
	for i, c := range d.shape.Relation.Columns {
		if slices.Contains(d.omitted, i) {
			list = append(list, "NULL")
		} else {
			list = append(list, quote(c.Name))
		}
	}
	return "SELECT " + strings.Join(list, ", ") + " FROM " + from +
		where(condition, d.filter, d.where, o.Where) + tail
}

// inRange returns the condition for the keys in (after, to]. Each bound may be nil.
func (d *description) inRange(after, to []string) string {
	var conditions []string
	if after != nil {
		conditions = append(conditions, beyond(d.keys, after))
	}
	if to != nil {
		conditions = append(conditions, upTo(d.keys, to))
	}
	return strings.Join(conditions, " AND ")
}

func (d *description) rangeSQL(o *Order, limit int) string {
	if o.pinned != nil {
		return d.pinnedSQL(o, limit)
	}
	limitSQL := ""
	if limit > 0 {
		limitSQL = " LIMIT " + strconv.Itoa(limit)
	}
	if o.ranks != nil {
		return d.rankedSQL(o, limitSQL)
	}
	condition := d.inRange(o.After, o.To)
	if o.ceiling != "" && o.To != nil && len(d.keys) > 1 {
		condition += " AND " + upTo(d.keys[1:2], []string{o.ceiling})
	}
	return d.selectSQL(o, condition, orderBy(d.keys)+limitSQL)
}

// endSQL selects the greatest key. It ignores the table's conditions, because a row may meet them by the time it is
// read.
func (d *description) endSQL(key []keyColumn) string {
	return "SELECT " + listOf(key, keyColumn.quoted) + " FROM " + d.from() + " ORDER BY " +
		listOf(key, func(k keyColumn) string { return k.expr() + " DESC" }) + " LIMIT 1"
}

// splitsSQL selects up to Pieces-1 split keys, in order, from a sample of pages. It selects none if the sample is
// too small.
func (d *description) splitsSQL(o *Order, percent float64) string {
	list := listOf(d.keys, keyColumn.quoted)
	return fmt.Sprintf(`SELECT %s FROM (SELECT %s, row_number() OVER (%s) AS "walrelay n",
       count(*) OVER () AS "walrelay of" FROM %s TABLESAMPLE SYSTEM (%s)%s) AS s
 WHERE "walrelay of" >= %d AND "walrelay n" < "walrelay of"
   AND "walrelay n" * %d / "walrelay of" > ("walrelay n" - 1) * %d / "walrelay of" ORDER BY "walrelay n"`,
		list, list, strings.TrimSpace(orderBy(d.keys)), d.table.ref().from(), strconv.FormatFloat(percent, 'f', 8, 64),
		where(d.filter, d.where, o.Where), o.Pieces*minSample, o.Pieces, o.Pieces)
}
