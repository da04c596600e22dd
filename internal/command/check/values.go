package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

// The connector compares a table with its topic. The trial predicts the result from a digest of the rows after the
// migration, and one of the rows before it.

// digestSample is about how many rows of a table show the share that changes. Whether any changes is always exact.
const digestSample = 50_000

// rowDiff is what a migration does to the rows of a table.
type rowDiff struct {
	rows    int64 // afterwards
	changed int64 // rows that are new, or have other values
	gone    int64 // keys
	// atMost means that fewer records may differ, because a column is new or has another type, or because the
	// application could write between the two digests.
	atMost bool
}

// digest describes the rows of a table at one time.
type digest struct {
	rows           int64
	rowSum, keySum string
	// The sample has the hashes of one in so many keys, and of their rows.
	every                int64
	rowSample, keySample []int64
}

// diff compares d with an earlier digest.
func (d digest) diff(old digest) rowDiff {
	r := rowDiff{rows: d.rows}
	if d.rowSum == old.rowSum {
		return r
	}
	r.changed = share(d.rowSample, old.rowSample, d.rows)
	if d.keySum != old.keySum {
		r.gone = max(share(old.keySample, d.keySample, old.rows), old.rows-d.rows)
		if d.rows == old.rows {
			r.gone = max(r.gone, 1)
		}
	}
	if r.changed+r.gone == 0 { // too few for the sample
		r.changed = d.every
	}
	return r
}

// share returns how many of total rows have a hash that other lacks. It sorts other.
func share(sample, other []int64, total int64) int64 {
	slices.Sort(other)
	var lacking int64
	for _, hash := range sample {
		if _, found := slices.BinarySearch(other, hash); !found {
			lacking++
		}
	}
	return lacking * total / max(int64(len(sample)), 1)
}

// comparableFindings returns the findings whose effect two digests show. The stream sends what the migration itself writes
// to a table, so those rows would count wrongly.
func (t *trial) comparableFindings(before, after schema) (found []membership.Finding) {
	for _, f := range t.forecast.findings {
		written := t.truncated[f.OID] || t.forecast.sizes[f.Table].written > 0
		switch {
		case before.relations[f.FormerOID] == nil, after.relations[f.OID] == nil:
		case t.inexact, f.Gap, written && f.OID == f.FormerOID:
		case t.workFor(f).comparesFirst():
			found = append(found, f)
		}
	}
	return found
}

// compareRows returns what the migration does to the values that records have, by OID. It rolls the migration back.
func (t *trial) compareRows(ctx context.Context, m *Migration, before, after schema) (map[uint32]rowDiff, error) {
	findings := t.comparableFindings(before, after)
	if len(findings) == 0 {
		return nil, nil
	}
	if err := t.limit(ctx); err != nil {
		return nil, err
	}
	// The migration has locked the tables that it alters, so this snapshot has the rows that it found.
	old, err := m.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = old.Close(context.WithoutCancel(ctx)) }() // best effort
	// It locks no table until the migration is rolled back, and may have to wait for the whole timeout.
	const idleSQL = "SET LOCAL idle_in_transaction_session_timeout = %d; "
	if _, err := old.Exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; "+
		fmt.Sprintf(idleSQL, m.Timeout.Milliseconds())+sameTextSQL); err != nil {
		return nil, err
	}
	// The connector's role may not have its grant on a new table yet.
	if _, err := t.conn.Exec(ctx, "RESET ROLE; "+sameTextSQL); err != nil {
		return nil, err
	}
	queries, digests := make([]digestQuery, len(findings)), make([]digest, len(findings))
	for i, f := range findings {
		if queries[i], err = t.newDigestQuery(ctx, f, after.relations[f.OID]); err != nil {
			return nil, err
		}
		if digests[i], err = queries[i].run(ctx, t.conn, after.relations[f.OID]); err != nil {
			return nil, err
		}
	}
	if _, err := t.conn.Exec(ctx, "ROLLBACK"); err != nil {
		return nil, err
	}
	if _, err := old.Exec(ctx, fmt.Sprintf(idleSQL, postgres.AbandonedAfter.Milliseconds())); err != nil {
		return nil, err
	}
	diffs := map[uint32]rowDiff{}
	for i, f := range findings {
		was := before.relations[f.FormerOID]
		earlier, err := queries[i].run(ctx, old, was)
		if err != nil {
			return diffs, err
		}
		d := digests[i].diff(earlier)
		unlocked := f.Why == stale.WhyEnumRenamed || f.Why == stale.WhyRepublished
		d.atMost = unlocked || queries[i].values(was) != queries[i].values(after.relations[f.OID])
		if d.atMost && f.Why == stale.WhyColumnReused {
			continue // an earlier migration may have dropped the column, so only the topic has its values
		}
		diffs[f.OID] = d
	}
	return diffs, nil
}

// sameTextSQL makes two sessions print values alike, whatever the migration has set. It also takes the snapshot.
const sameTextSQL = `SET LOCAL timezone = 'UTC'; SET LOCAL datestyle = ISO; SET LOCAL search_path = pg_catalog; SELECT`

// truncate runs a TRUNCATE statement. It records the tables that get new files, and those that they are partitions of.
func (t *trial) truncate(ctx context.Context, run func() error) error {
	var files, tables []uint32
	err := t.conn.QueryRow(ctx, `SELECT array_agg(relfilenode) FROM pg_catalog.pg_class WHERE relkind = 'r'`).Scan(&files)
	if err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}
	err = t.conn.QueryRow(ctx, `
SELECT array_agg(a.oid) FROM pg_catalog.pg_class c,
       LATERAL (SELECT c.oid UNION SELECT pg_catalog.pg_partition_ancestors(c.oid)::oid) a (oid)
 WHERE c.relkind = 'r' AND c.relfilenode NOT IN (SELECT unnest($1::oid[]))`, files).Scan(&tables)
	for _, oid := range tables {
		t.truncated[oid] = true
	}
	return err
}

// sentColumns returns the columns of a table that are published and not excluded.
func (t *trial) sentColumns(ctx context.Context, rel *replication.Relation) (names []string, err error) {
	spec := t.forecast.spec
	unsent, err := replication.UnsentColumns(ctx, t.conn, rel.OID, spec.Publications.Publication)
	var excluded []string
	for _, o := range glob.All(spec.Router.Columns, rel.Schema+"."+rel.Name) {
		excluded = append(excluded, o.Exclude...)
	}
	for _, c := range rel.Columns {
		if !slices.Contains(unsent, c.Name) && !glob.AnyColumn(excluded, c.Name) {
			names = append(names, c.Name)
		}
	}
	return names, err
}

// digestQuery reads the digests of one table.
type digestQuery struct {
	columns, key []string
	filter       string // source.rows
	typed        bool   // a value counts as changed if its type has
	every        int64
}

func (t *trial) newDigestQuery(
	ctx context.Context, f membership.Finding, rel *replication.Relation,
) (q digestQuery, err error) {
	q = digestQuery{
		key: t.forecast.table(f.OID).Key, filter: glob.Value(t.o.Publications.Rows, f.Table), typed: f.Retyped,
		every: max(t.forecast.sizes[f.Table].rows, t.forecast.formerSizes[f.Table].rows)/digestSample + 1,
	}
	q.columns, err = t.sentColumns(ctx, rel)
	return q, err
}

// values returns the expression for the hash of a row.
func (q digestQuery) values(rel *replication.Relation) string {
	return hashSQL(rel, q.columns, q.typed)
}

// hashSQL returns the expression for the hash of columns. One that rel lacks counts as NULL, as in an earlier record.
func hashSQL(rel *replication.Relation, columns []string, typed bool) string {
	values := make([]string, len(columns))
	for i, name := range columns {
		values[i] = pgx.Identifier{name}.Sanitize()
		if at := slices.IndexFunc(rel.Columns, func(c replication.Column) bool { return c.Name == name }); at < 0 {
			values[i] = "NULL::text"
		} else if typed {
			values[i] += fmt.Sprintf("::text || ' %d %d'", rel.Columns[at].TypeOID, rel.Columns[at].TypeMod)
		}
	}
	return "hashtextextended(ROW(" + strings.Join(values, ", ") + ")::text, 0)"
}

func (q digestQuery) run(ctx context.Context, conn *replication.Conn, rel *replication.Relation) (digest, error) {
	d, key := digest{every: q.every}, q.values(rel)
	if q.key != nil {
		key = hashSQL(rel, q.key, false)
	}
	err := conn.QueryRow(ctx, fmt.Sprintf(`
SELECT count(*), coalesce(sum(r), 0)::text, coalesce(sum(k), 0)::text,
       array_agg(r) FILTER (WHERE k %% $1 = 0), array_agg(k) FILTER (WHERE k %% $1 = 0)
  FROM (SELECT %s, %s FROM %s WHERE (%s
       ) OFFSET 0) s (r, k)`, q.values(rel), key, pgx.Identifier{rel.Schema, rel.Name}.Sanitize(),
		cmp.Or(q.filter, "true")), q.every).Scan(&d.rows, &d.rowSum, &d.keySum, &d.rowSample, &d.keySample)
	if err != nil {
		return d, fmt.Errorf("read %s.%s: %w", rel.Schema, rel.Name, err)
	}
	return d, nil
}
