package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// CleanOptions selects what CleanAll removes from an outbox table.
type CleanOptions struct {
	OlderThan      time.Duration
	Batch          int // maximum number of rows per DELETE
	DropPartitions bool
	// CheckTimeout limits how long the final check of a partition may block its writers. The default is one second.
	CheckTimeout time.Duration
}

// Cleaned is the result for one table.
type Cleaned struct {
	Table   string   `json:"table"`
	Deleted int64    `json:"deleted"`
	Dropped []string `json:"dropped"` // partitions
	// Left lists old partitions that were not dropped and tables whose rows were not all deleted, with the reason.
	Left []string `json:"left"`
}

// pagesPerStep limits one scan to 8 MiB, so that pages that are already clean are not read repeatedly.
const pagesPerStep = 1024

// CleanAll deletes published rows of all configured outbox tables. It neither needs nor disturbs a running
// connector. After an error the list holds what was done.
func CleanAll(ctx context.Context, primary replication.Connector, c Config, o CleanOptions) ([]Cleaned, error) {
	all := connector.AfterPolicies{}
	for _, name := range c.Entries {
		all[name] = connector.AfterMark // tables with after: keep are cleaned too
	}
	conn, err := primary(ctx)
	if err != nil {
		return nil, err
	}
	var invalid map[string]error
	tables, err := postgres.Get(ctx, conn, func() (tables []Table, err error) {
		tables, invalid, err = readTables(ctx, conn, all, c)
		return tables, err
	})
	closeQuietly(ctx, conn)
	if err != nil {
		return nil, err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(invalid)) {
		problems = append(problems, invalid[name])
	}
	for _, name := range c.Entries {
		found := func(t Table) bool { return t.String() == name }
		if !glob.IsPattern(name) && invalid[name] == nil && !slices.ContainsFunc(tables, found) {
			problems = append(problems, &checkpoint.Refusal{
				What:   fmt.Sprintf("outbox table %s does not exist", name),
				Risk:   "nothing; it is not cleaned",
				Remedy: "correct the name under outbox, as the catalog spells it",
			})
		}
	}
	list, session := []Cleaned{}, cleaner{primary: primary}
	defer func() { closeQuietly(ctx, session.conn) }()
	for _, t := range tables {
		if t.Mark == "" && c.Policies.Of(t.String()) == connector.AfterDelete {
			// Delivered rows are gone.
			list = append(list, Cleaned{Table: t.String(), Dropped: []string{}, Left: []string{}})
			continue
		}
		cleaned, err := session.clean(ctx, t, o)
		list = append(list, cleaned)
		if err != nil {
			problems = append(problems, err)
		}
	}
	return list, errors.Join(problems...)
}

// cleaner cleans one table after the other on the same connection.
type cleaner struct {
	primary replication.Connector
	conn    *pgx.Conn
}

// connection replaces one that was lost, so the loss affects only one table.
func (s *cleaner) connection(ctx context.Context) (_ *pgx.Conn, err error) {
	if s.conn == nil || s.conn.IsClosed() {
		s.conn, err = open(ctx, s.primary)
	}
	return s.conn, err
}

// clean deletes a table's published rows that are old enough, one batch per transaction. It never touches an
// unmarked row. Age counts from the mark if that is a timestamp, otherwise from the row's creation time.
func (s *cleaner) clean(ctx context.Context, t Table, o CleanOptions) (Cleaned, error) {
	c := Cleaned{Table: t.String(), Dropped: []string{}, Left: []string{}}
	condition, err := t.cleanable(o.OlderThan)
	if err != nil {
		return c, err
	}
	o.CheckTimeout = cmp.Or(o.CheckTimeout, time.Second)
	conn, err := s.connection(ctx)
	if err != nil {
		return c, err
	}
	if err := t.refuseGuess(ctx, conn); err != nil {
		return c, err
	}
	leaves, err := postgres.Get(ctx, conn, func() ([]leaf, error) { return t.leaves(ctx, conn) })
	if err != nil {
		return c, err
	}
	for _, leaf := range leaves {
		if o.DropPartitions && leaf.partition {
			dropped, why, err := leaf.drop(ctx, conn, dropRule{condition, t, o.OlderThan, o.CheckTimeout})
			switch {
			case err != nil:
				return c, err
			case dropped:
				c.Dropped = append(c.Dropped, leaf.name)
				continue
			case why != "":
				c.Left = append(c.Left, leaf.name+": "+why)
			}
		}
		n, why, err := leaf.deleteRows(ctx, conn, condition, o.Batch)
		c.Deleted += n
		if err != nil {
			return c, err
		}
		if why != "" {
			c.Left = append(c.Left, leaf.name+": "+why)
		}
	}
	return c, nil
}

// refuseGuess refuses to clean a table by a doubtful mark. The check may read all rows, so it has no time limit.
func (t *Table) refuseGuess(ctx context.Context, conn *pgx.Conn) error {
	if !t.IsGuess() {
		return nil
	}
	tx, err := postgres.Begin(ctx, conn)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }() // nothing was changed
	// CheckGuess does not read a table without the privilege, and its partitions may grant more.
	if _, err := tx.Exec(ctx, "SET LOCAL statement_timeout = 0; SELECT status FROM "+t.SQL()+" LIMIT 0"); err != nil {
		return (&leaf{name: t.PrintableSQL(), role: conn.Config().User}).explain("read", "DELETE", err)
	}
	doubt, err := t.CheckGuess(ctx, conn)
	if doubt != nil {
		return doubt.Refusal("rows that were never published could be deleted")
	}
	return err
}

// cleanable returns the SQL condition for rows that may be deleted.
func (t *Table) cleanable(olderThan time.Duration) (string, error) {
	at := t.Created
	if t.Published == markTime {
		at = t.Mark
	}
	switch {
	case t.Mark == "":
		return "", &checkpoint.Refusal{
			What: fmt.Sprintf("outbox table %s has no column published_at (NULL in a new row) or status that "+
				"shows which rows are published, and its entry names none", t.String()),
			Risk: "rows that were never published would be deleted",
			Remedy: "in its outbox entry write published: {column: NAME, value: VALUE}; " +
				"or add such a column and set after: mark, or set after: delete",
		}
	case at == "" && olderThan > 0:
		return "", &checkpoint.Refusal{
			What: fmt.Sprintf("outbox table %s has no column with the row's age: "+
				"neither published_at nor created_at or occurred_at", t.String()),
			Risk: "rows that are not old enough would be deleted",
			Remedy: "name it in its outbox entry with columns: {occurred: NAME}, " +
				"or use --older-than 0s to delete every published row",
		}
	}
	published := "NOT (" + t.mustStay() + ")"
	if at == "" {
		return published, nil
	}
	return fmt.Sprintf("%s AND %s <= %s", published, pgx.Identifier{at}.Sanitize(), agoSQL(olderThan)), nil
}

// agoSQL returns an expression for the time d ago. It is no literal, whose fields have only 32 bits on PostgreSQL 14.
func agoSQL(d time.Duration) string {
	return fmt.Sprintf("pg_catalog.now() - pg_catalog.make_interval(secs => %.6f)", d.Seconds())
}

// leaf is a table that holds rows itself: the table, or one of its partitions.
type leaf struct {
	oid       uint32
	name      string // quoted
	role      string // that cleans it
	partition bool
	pages     int64
	// For a partition by range of one time column, upper is the upper bound and columnType the column's type.
	upper, columnType string
	// root is the partitioned table's quoted name, unless the role has the rights on the partition itself. bounds is
	// the SQL condition that leads from there to the partition.
	root, bounds string
}

// leavesSQL has ARRAY because a join with pg_partition_tree would scan all of pg_class for each table.
const leavesSQL = `
SELECT c.oid, quote_ident(n.nspname) || '.' || quote_ident(c.relname), c.relispartition,
       pg_relation_size(c.oid) / current_setting('block_size')::int8,
       coalesce(substring(pg_get_expr(c.relpartbound, c.oid) FROM '^FOR VALUES FROM \([^,]*\) TO \(''([^'',]*)''\)$'),
         ''),
       coalesce((SELECT format_type(a.atttypid, a.atttypmod)
                   FROM pg_catalog.pg_inherits h
                   JOIN pg_catalog.pg_partitioned_table p
                     ON p.partrelid = h.inhparent AND p.partstrat = 'r' AND p.partnatts = 1
                   JOIN pg_catalog.pg_attribute a ON a.attrelid = h.inhparent AND a.attnum = p.partattrs[0]
                  WHERE h.inhrelid = c.oid
                    AND a.atttypid IN ('date'::regtype, 'timestamp'::regtype, 'timestamptz'::regtype)), ''),
       CASE WHEN has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT')
         AND has_table_privilege(c.oid, 'DELETE') THEN '' ELSE $2 END,
       coalesce(pg_get_partition_constraintdef(c.oid), 'true')
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid = ANY (ARRAY(SELECT relid::oid FROM pg_catalog.pg_partition_tree($1::oid::regclass) WHERE isleaf))
   AND c.relkind = 'r'
UNION ALL
SELECT c.oid, quote_ident(n.nspname) || '.' || quote_ident(c.relname), false,
       pg_relation_size(c.oid) / current_setting('block_size')::int8, '', '', '', ''
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE c.oid = $1::oid AND c.relkind = 'r' AND NOT EXISTS (SELECT FROM pg_catalog.pg_partition_tree($1::oid::regclass))
 ORDER BY 2`

// leaves is not read together with other tables. Rows are deleted by these names, so they must be current.
func (t *Table) leaves(ctx context.Context, conn *pgx.Conn) ([]leaf, error) {
	rows := postgres.Query(ctx, conn, leavesSQL, t.OID, t.PrintableSQL())
	list, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (l leaf, err error) {
		l.role = conn.Config().User
		err = row.Scan(&l.oid, &l.name, &l.partition, &l.pages, &l.upper, &l.columnType, &l.root, &l.bounds)
		return l, err
	})
	if err != nil {
		return nil, fmt.Errorf("list the partitions of %s: %w", t.String(), err)
	}
	return list, nil
}

// deleteRows deletes the matching rows, one page range at a time. It skips a range if a row stays locked for too
// long, and the rest of the table if a statement times out. why explains what was skipped.
func (l *leaf) deleteRows(
	ctx context.Context, conn *pgx.Conn, condition string, batch int,
) (total int64, why string, err error) {
	table, condition := "ONLY "+l.name, Opaque(condition)
	if l.root != "" { // a grant on a partitioned table covers only the statements that name that table
		table, condition = l.root, fmt.Sprintf("tableoid = %d::oid AND (%s) AND %s", l.oid, l.bounds, condition)
	}
	sql := fmt.Sprintf(`DELETE FROM %[1]s WHERE ctid = ANY (ARRAY(
		SELECT ctid FROM %[1]s WHERE ctid >= $1::text::tid AND ctid < $2::text::tid AND (%[2]s) LIMIT $3))
		  AND (%[2]s)`, table, condition)
	for from := int64(0); from < l.pages; from += pagesPerStep {
		for attempt := 1; ; {
			first, end := fmt.Sprintf("(%d,0)", from), fmt.Sprintf("(%d,0)", from+pagesPerStep)
			tag, err := postgres.Get(ctx, conn, func() (pgconn.CommandTag, error) {
				return conn.Exec(ctx, sql, first, end, batch)
			})
			if isLocked(err) {
				if attempt++; attempt <= lockAttempts {
					continue
				}
				why = "some of its rows are locked by the application; the next run deletes them"
				break
			}
			if isTimeout(err) {
				return total, fmt.Sprintf("deleting up to %d of its rows took longer than %s; "+
					"try a smaller --batch", batch, statementTimeout), nil
			}
			if err != nil {
				return total, why, l.explain("delete from", "DELETE", err)
			}
			total += tag.RowsAffected()
			if tag.RowsAffected() < int64(batch) {
				break
			}
		}
	}
	return total, why, nil
}

// lockAttempts is how many times a DELETE waits for an application's lock, for LockWait each.
const lockAttempts = 20

func (l *leaf) explain(what, right string, err error) error {
	if replication.CauseOf(err) == replication.CausePrivilege {
		const asOwner = "run this with the table's owner as user in source.dsn"
		remedy := []string{asOwner}
		if right != "ownership" {
			grant := "GRANT SELECT, DELETE ON " + cmp.Or(l.root, l.name) + " TO " + quoting.SQLName(l.role)
			remedy = []string{grant, "or " + asOwner}
		}
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("the database role may not %s %s", what, l.name),
			Risk: "nothing; its published rows stay",
			Err:  err,
		}, remedy...)
	}
	return fmt.Errorf("%s %s: %w", what, l.name, err)
}

// dropRule decides which partitions may be dropped.
type dropRule struct {
	condition    string // matches the rows that may be deleted
	table        Table
	olderThan    time.Duration
	checkTimeout time.Duration
}

// drop drops a partition whose time range is over and whose rows may all be deleted. If an old partition stays, why
// gives the reason.
//
// A first check reads all rows, without blocking writers and without a timeout. A second check under a lock finds
// rows that were written in the meantime. It searches only for unpublished rows, so it can use a partial index.
func (l *leaf) drop(ctx context.Context, conn *pgx.Conn, d dropRule) (dropped bool, why string, err error) {
	if l.upper == "" || l.columnType == "" {
		return false, "it is not a time range with an upper bound, so it may still receive rows", nil
	}
	var past bool
	sql := fmt.Sprintf("SELECT $1::text::%s <= %s", l.columnType, agoSQL(d.olderThan))
	err = postgres.Do(ctx, conn, func() error { return conn.QueryRow(ctx, sql, l.upper).Scan(&past) })
	if err != nil {
		return false, "", fmt.Errorf("read the bounds of %s: %w", l.name, err)
	}
	if !past {
		return false, "", nil
	}
	if others, err := l.hasRow(ctx, conn, "("+d.condition+") IS NOT TRUE"); isLocked(err) {
		return false, "it is locked by the application", nil
	} else if err != nil {
		return false, "", err
	} else if others {
		return false, "it holds rows that are not published, or not old enough", nil
	}
	for attempt := range dropAttempts {
		if attempt > 0 { // let sessions that queued behind our locks go first
			if err := connect.Sleep(ctx, LockWait); err != nil {
				return false, "", err
			}
		}
		dropped, why, err = l.tryDrop(ctx, conn, d)
		if !isLocked(err) {
			return dropped, why, err
		}
	}
	return false, "it is locked by the application", nil
}

// hasRow reports whether a row matches the condition.
func (l *leaf) hasRow(ctx context.Context, conn *pgx.Conn, condition string) (found bool, err error) {
	tx, err := postgres.Begin(ctx, conn)
	if err != nil {
		return false, fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }() // nothing was changed
	if _, err := tx.Exec(ctx, "SET LOCAL statement_timeout = 0"); err != nil {
		return false, fmt.Errorf("set statement_timeout: %w", err)
	}
	sql := fmt.Sprintf("SELECT EXISTS (SELECT FROM ONLY %s WHERE %s)", l.name, condition)
	if err := tx.QueryRow(ctx, sql).Scan(&found); err != nil {
		return false, l.explain("read", "ownership", err)
	}
	return found, nil
}

// dropAttempts is how many times a drop waits for its locks, for LockWait each.
const dropAttempts = 10

// tryDrop blocks writers from the final check until the drop, so that no row is added in between. LockWait and
// checkTimeout limit how long they wait.
func (l *leaf) tryDrop(ctx context.Context, conn *pgx.Conn, d dropRule) (dropped bool, why string, err error) {
	tx, err := postgres.Begin(ctx, conn)
	if err != nil {
		return false, "", fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }() // after the commit it does nothing
	if _, err := tx.Exec(ctx, "LOCK TABLE ONLY "+l.name+" IN SHARE ROW EXCLUSIVE MODE"); err != nil {
		return false, "", l.explain("lock", "ownership", err)
	}
	limits := fmt.Sprintf("SET LOCAL statement_timeout = %d; SET LOCAL idle_in_transaction_session_timeout = %d",
		d.checkTimeout.Milliseconds(), statementTimeout.Milliseconds())
	if _, err := tx.Exec(ctx, limits); err != nil {
		return false, "", fmt.Errorf("set statement_timeout: %w", err)
	}
	var same, unpublished bool
	err = tx.QueryRow(ctx, fmt.Sprintf(`
SELECT EXISTS (SELECT FROM pg_catalog.pg_class
  WHERE oid = $1 AND oid = $2::text::pg_catalog.regclass AND relispartition),
       EXISTS (SELECT FROM ONLY %s WHERE %s)`, l.name, d.table.mustStay()), l.oid, l.name).Scan(&same, &unpublished)
	switch {
	case isTimeout(err):
		return false, fmt.Sprintf("the check for unpublished rows would block writers for more than %s; "+
			"CREATE INDEX ON %s (%s) WHERE %s speeds it up",
			d.checkTimeout, d.table.PrintableSQL(), quoting.SQLName(d.table.Mark), d.table.mustStay()), nil
	case err != nil:
		return false, "", l.explain("read", "ownership", err)
	case !same:
		return false, "it was detached or renamed concurrently", nil
	case unpublished:
		return false, "it holds rows that are not published", nil
	}
	if _, err := tx.Exec(ctx, "DROP TABLE "+l.name); err != nil {
		var answer *pgconn.PgError
		switch {
		case errors.As(err, &answer) && answer.Code == replication.CodeDependentObjects:
			return false, "something depends on it: " + answer.Detail, nil
		case isTimeout(err):
			return false, fmt.Sprintf("dropping it took longer than %s", d.checkTimeout), nil
		}
		return false, "", l.explain("drop", "ownership", err)
	}
	if err := tx.Commit(ctx); err != nil {
		return false, "", fmt.Errorf("drop %s: %w", l.name, err)
	}
	return true, "", nil
}
