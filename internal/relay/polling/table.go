package polling

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/replication"
	events "github.com/walrelay/walrelay/router/outbox"
)

// shards is the number of hash buckets for a table's keys. Advisory locks depend on it, so all instances and
// versions must agree. More shards would cost more locks and only help beyond a dozen instances.
const shards = 64

// Outbox configures one outbox table.
type Outbox struct {
	Schema, Table string // may be patterns in Options
	Delete        bool   // delete published rows instead of marking them
}

func (o Outbox) name() string { return o.Schema + "." + o.Table }

// table is a session's state for one outbox table.
type table struct {
	Outbox
	relation *replication.Relation
	mark     outbox.Table
	lock     string // hashed into the advisory lock keys

	// The statements of a round. deleteSQL is empty unless rows are deleted. markSQL is empty if the table has no
	// usable mark column.
	shardsSQL, lockSQL, listSQL, lockRowSQL, readSQL, markSQL, deleteSQL string

	// held lists keys with a row that could not be locked. The next round skips them to reach the rows of other
	// keys.
	held []int64
	// ratio is the rows' size divided by their stored size in the latest read.
	ratio float64
	// waits means that one of its events cannot be delivered in this session.
	waits bool
}

// newTable builds the statements. limit is the maximum number of rows per round.
func newTable(o Outbox, mark outbox.Table, rel *replication.Relation, c events.Columns, limit int) *table {
	t := &table{Outbox: o, relation: rel, lock: "walrelay polling " + o.name(), mark: mark, ratio: initialRatio}
	name, pending, hash := mark.SQL()+" AS t", mark.NotPublished(), hashSQL(c.Key)
	shard := "(" + hash + " & " + strconv.Itoa(shards-1) + ")"
	order := " ORDER BY " + strings.Join(orderSQL(mark.Order, c), ", ") + " LIMIT " + strconv.Itoa(limit)
	t.shardsSQL = "SELECT shard::text, count(*)::text FROM (SELECT " + shard + " AS shard FROM " + name +
		" WHERE " + pending + " AND " + hash + " <> ALL ($1::int8[])" + order + ") AS head GROUP BY head.shard"
	t.lockSQL = "SELECT s::text FROM unnest($1::int8[]) AS s" +
		" WHERE pg_catalog.pg_try_advisory_xact_lock(pg_catalog.hashtextextended($2, s))"
	var columns, sizes []string
	for _, col := range rel.Columns {
		columns = append(columns, "t."+ident(col.Name))
		sizes = append(sizes, "coalesce(pg_catalog.pg_column_size(t."+ident(col.Name)+"), 0)")
	}
	const place = "t.tableoid::oid::text, t.ctid::text, t.xmin::text, "
	t.listSQL = "SELECT " + place + hash + "::text, (" + strings.Join(sizes, " + ") + ")::text FROM " + name +
		" WHERE " + pending + " AND " + shard + " = ANY ($1::int8[]) AND " + hash + " <> ALL ($2::int8[])" + order
	fromListed := " FROM " + name +
		" WHERE " + atPlaces("$1") + " AND t.tableoid = ANY ($2::oid[]) AND " + outbox.Opaque(pending) +
		" AND " + shard + " = ANY ($3::int8[])"
	t.lockRowSQL = "SELECT 1" + fromListed + " LIMIT 1 FOR UPDATE SKIP LOCKED"
	t.readSQL = "SELECT " + place + strings.Join(columns, ", ") + fromListed + " FOR UPDATE SKIP LOCKED"
	these := " WHERE t.tableoid = $1::oid AND " + atPlaces("$2")
	if o.Delete {
		t.deleteSQL = "WITH done AS (DELETE FROM " + name + these + " RETURNING 1) SELECT count(*)::text, '0' FROM done"
	}
	if mark.Mark != "" {
		t.markSQL = "WITH done AS (UPDATE " + name + " SET " + mark.Set() + these +
			" RETURNING (" + pending + ") AS pending)" +
			" SELECT count(*)::text, count(*) FILTER (WHERE pending)::text FROM done"
	}
	return t
}

// atPlaces returns the condition for the rows whose ctids are in a parameter. The subquery hides their number from the
// planner, which would rather read the whole table than look up thousands of them.
func atPlaces(parameter string) string {
	return "t.ctid = ANY (ARRAY(SELECT pg_catalog.unnest(" + parameter + "::tid[])))"
}

// hashSQL returns the expression for the hash of a row's key. SQL cannot compute a key that comes from a template,
// so all such rows share one hash.
func hashSQL(key []string) string {
	if len(key) == 0 {
		return "0::int8"
	}
	texts := make([]string, len(key))
	for i, name := range key {
		texts[i] = "t." + ident(name) + "::pg_catalog.text"
	}
	// Hashing needs a collation; any will do.
	return `pg_catalog.hashtextextended(coalesce(` + strings.Join(texts, ", ") + `, '') COLLATE "C", 0)`
}

// orderSQL returns the ORDER BY expressions. The table's own columns come first. System columns break ties, and
// replace a key such as a uuid that has no write order. cmin increases within a transaction, and ctid within a
// command.
func orderSQL(o outbox.Order, c events.Columns) []string {
	traces := []string{"t.cmin::text::int8", "t.ctid"}
	switch {
	case o.Lead == "":
		return append([]string{"pg_catalog.age(t.xmin) DESC"}, traces...)
	case slices.Equal(o.Primary, []string{o.Lead}):
		return []string{"t." + ident(o.Lead)} // unique, so there are no ties
	case c.Seq == "":
		return append([]string{"t." + ident(o.Lead)}, traces...)
	}
	return append([]string{"t." + ident(o.Lead), "t." + ident(c.Seq)}, traces...)
}

func ident(name string) string { return pgx.Identifier{name}.Sanitize() }
