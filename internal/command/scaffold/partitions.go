package scaffold

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// Hosted brokers charge for each partition, and some allow only 120. But adding partitions later moves keys, so the
// proposal leaves room: one partition carries a hundred times changesPerPartition.
const (
	bytesPerPartition   = 2 << 30
	changesPerPartition = 100 // per second, on average
	// fewTables is the number of tables up to which each keeps at least the default. They then need 60 partitions.
	fewTables = 10
)

// load is what a table's topic has to carry.
type load struct {
	table   string
	outbox  bool
	bytes   float64
	changes float64 // per second

	partitioned bool
}

// partitions returns a count that many sizes of a consumer group divide.
func (l load) partitions() int {
	needed := math.Max(l.bytes/bytesPerPartition, l.changes/changesPerPartition)
	for _, count := range []int{1, 3, 6, 12} {
		if needed <= float64(count) {
			return count
		}
	}
	return 24
}

// loadSQL adds up each table and its partitions. It uses the planner's sizes, because pg_table_size waits for a
// migration's lock. The counters survive a restart, so the rate can be too high, which only leaves more room. A bulk
// load into a new server is spread over a day.
const loadSQL = `
SELECT coalesce(pg_catalog.pg_partition_root(c.oid)::oid, c.oid), bool_or(c.relkind = 'p'),
       sum(greatest(c.relpages, 0)::float8 + coalesce(toast.relpages, 0)) * current_setting('block_size')::float8,
       sum(pg_catalog.pg_stat_get_tuples_inserted(c.oid) + pg_catalog.pg_stat_get_tuples_updated(c.oid)
           + pg_catalog.pg_stat_get_tuples_deleted(c.oid))::float8
       / (SELECT greatest(extract(epoch FROM now() - coalesce(stats_reset, pg_catalog.pg_postmaster_start_time())), 86400)
            FROM pg_catalog.pg_stat_database WHERE datname = current_database())::float8
  FROM pg_catalog.pg_class c
  LEFT JOIN pg_catalog.pg_class toast ON toast.oid = c.reltoastrelid
 WHERE c.relkind IN ('r', 'p')
 GROUP BY 1`

// ReadLoads reads the sizes and write rates of the chosen tables. Call it after SetOutbox.
func (d *Draft) ReadLoads(ctx context.Context, conn *replication.Conn) error {
	byOID := map[uint32]load{}
	rows, err := conn.Query(ctx, loadSQL)
	if err == nil {
		var oid uint32
		var l load
		_, err = pgx.ForEachRow(rows, []any{&oid, &l.partitioned, &l.bytes, &l.changes}, func() error {
			byOID[oid] = l
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("read the sizes and write rates of the tables: %w", err)
	}
	for _, t := range d.tables {
		l, found := byOID[t.oid]
		if !found {
			continue // a partition, or dropped concurrently
		}
		l.table, l.outbox = t.String(), glob.Any(d.Outbox, t.String())
		if l.outbox || config.Globs(d.Tables).Capture(t.Schema, t.Name) {
			d.loads = append(d.loads, l)
		}
	}
	return nil
}

// partitionsYAML returns the lines of the mapping topics that set the numbers of partitions.
func (d Draft) partitionsYAML() string {
	usual := config.Default().Topics.Partitions
	base, reason := usual, ""
	if len(d.loads) > fewTables {
		base = 1
		reason = fmt.Sprintf("  # %d tables would need %d partitions by default, so only large or busy ones get more than one.\n",
			len(d.loads), usual*len(d.loads))
	}
	var overrides strings.Builder
	override := func(table string, count int, why string) {
		if count > base {
			fmt.Fprintf(&overrides, "    %s: {partitions: %d}  # %s\n", quoting.YAMLKey(table), count, why)
		}
	}
	for _, l := range d.loads {
		if l.outbox || strings.ContainsAny(l.table, `"*?`) { // an entry cannot name a table with these characters
			continue
		}
		override(l.table, l.partitions(), fmt.Sprintf("%.1f GiB, %.0f changes per second", l.bytes/(1<<30), l.changes))
	}
	for _, outbox := range d.Outbox {
		override(outbox, usual, "for each of its event topics, so that consumers can share the work")
	}
	text := fmt.Sprintf("%s  partitions: %d  # of new topics; adding partitions later moves keys\n", reason, base)
	if overrides.Len() == 0 {
		return text
	}
	return text + "  overrides:\n" + overrides.String()
}

// childrenYAML returns the line for source.children, if a chosen table has INHERITS children.
func (d Draft) childrenYAML() string {
	chosen := map[uint32]bool{}
	for _, t := range d.tables {
		chosen[t.oid] = d.captures(t)
	}
	for _, parents := range d.inheritance {
		if slices.ContainsFunc(parents, func(oid uint32) bool { return chosen[oid] }) {
			return "  children: follow  # INHERITS children use their parent's topic; if their keys overlap, write separate\n"
		}
	}
	return ""
}

// readPartitionsKey gives a table without a key the primary key that all its partitions have.
func (t *Table) readPartitionsKey(ctx context.Context, conn *replication.Conn, rel *replication.Relation) error {
	key, err := lookup.PartitionsKey(ctx, conn, rel)
	for _, i := range key {
		t.Key, t.keyOfPartitions = append(t.Key, rel.Columns[i].Name), true
	}
	return err
}

// keysYAML returns source.keys for the chosen tables whose key only their partitions have.
func (d Draft) keysYAML() string {
	// A pattern would replace the primary key of any other table that it covers.
	needsKey := func(t *Table) bool { return t.keyOfPartitions && d.captures(t) }
	groups := d.groupOnly(needsKey, func(t *Table) string { return sequence(t.Key) })
	if len(groups) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("  keys:  # the primary key of each partition; a value must not occur in two partitions\n")
	for _, g := range groups {
		b.WriteString("    " + quoting.YAMLKey(g.key()) + ": " + sequence(g.tables[0].Key) + "\n")
	}
	return b.String()
}
