package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
)

// filterState compares a published table with its entry in source.rows. It is 0 if there is no entry.
type filterState uint8

const (
	filterDue filterState = iota + 1
	filterApplied
)

// compareFilters sets the filterState of the published tables.
func (t *target) compareFilters(ctx context.Context, conn *pgx.Conn, rows map[string]string) error {
	t.rows = rows
	for _, w := range t.want {
		filter := rows[w.String()]
		if filter == "" {
			continue
		}
		i := slices.IndexFunc(t.have.Tables, func(p PublishedTable) bool { return p.OID == w.OID })
		if i < 0 {
			continue
		}
		_, same, err := publishedFilter(ctx, conn, t.name, w, filter)
		if err != nil {
			return fmt.Errorf("compare the row filter of %s: %w", w, err)
		}
		if t.have.Tables[i].filter = filterDue; same {
			t.have.Tables[i].filter = filterApplied
		}
	}
	return nil
}

// whereSQL returns the WHERE clause for a filter, if any. The newline ends a trailing comment.
func whereSQL(filter string) string {
	if filter == "" {
		return ""
	}
	return " WHERE (" + filter + "\n)"
}

// normalize returns the planner's text of a condition over some columns of t. It reads no rows.
func normalize(ctx context.Context, conn *pgx.Conn, t Table, columns, condition string) (string, error) {
	rows, err := noRowsOf(ctx, conn, t)
	if err != nil {
		return "", err
	}
	var plans []struct{ Plan struct{ Output []string } }
	err = conn.QueryRow(ctx, fmt.Sprintf("EXPLAIN (VERBOSE, FORMAT JSON) SELECT (%s\n) IS TRUE FROM (SELECT %s FROM %s) %s",
		condition, columns, rows, quote(t.Name))).Scan(&plans)
	if err != nil {
		return "", err
	}
	return strings.Join(plans[0].Plan.Output, ", "), nil
}

// noRowsOf returns a FROM item with the columns of t. A role that may not use the table's schema cannot name its row
// type, so the columns are then listed. A type that is not built in becomes text; no row filter may use it.
func noRowsOf(ctx context.Context, conn *pgx.Conn, t Table) (string, error) {
	var columns string
	err := conn.QueryRow(ctx, `
SELECT coalesce(string_agg(quote_ident(a.attname) || ' ' || CASE WHEN y.typnamespace = 'pg_catalog'::regnamespace
         THEN pg_catalog.format_type(a.atttypid, a.atttypmod) ELSE 'text' END, ', ' ORDER BY a.attnum), '')
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid
  JOIN pg_catalog.pg_type y ON y.oid = a.atttypid
 WHERE c.oid = $1 AND a.attnum > 0 AND NOT pg_catalog.has_schema_privilege(c.relnamespace, 'USAGE')`, t.OID).Scan(&columns)
	if columns != "" {
		return "pg_catalog.json_to_recordset('[]') AS r (" + columns + ")", err
	}
	return "pg_catalog.json_populate_recordset(NULL::" + SQLName(t.Schema, t.Name) + ", '[]')", err
}

// publishedFilter returns t's row filter in a publication, and whether it is the same condition as filter.
func publishedFilter(
	ctx context.Context, conn *pgx.Conn, publication string, t Table, filter string,
) (text string, same bool, err error) {
	want, err := normalize(ctx, conn, t, "*", filter)
	if err != nil {
		return "", false, err
	}
	err = conn.QueryRow(ctx, `SELECT coalesce(max(pg_catalog.pg_get_expr(r.prqual, r.prrelid)), '')
  FROM pg_catalog.pg_publication_rel r JOIN pg_catalog.pg_publication p ON p.oid = r.prpubid
 WHERE p.pubname = $1 AND r.prrelid = $2`, publication, t.OID).Scan(&text)
	if err != nil || text == "" {
		return "", false, err
	}
	have, err := normalize(ctx, conn, t, "*", text)
	return text, have == want, err
}

// CheckFilter returns a *checkpoint.Refusal if t cannot safely be published with its filter from o.Rows. It commits
// nothing.
func CheckFilter(ctx context.Context, conn *pgx.Conn, db Database, t Table, o PlanOptions) error {
	if db.Version < 150000 {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("%s has a row filter, which needs PostgreSQL 15 or later", t),
			Remedy: "upgrade PostgreSQL, or remove the entry from source.rows",
		}
	}
	publication, filter := o.Publication, o.Rows[t.String()]
	if !t.Updatable {
		publication += InsertSuffix
	}
	if conn.PgConn().TxStatus() != 'I' { // an invalid filter must not abort the trial of a migration
		if _, err := conn.Exec(ctx, "SAVEPOINT walrelay_filter"); err != nil {
			return fmt.Errorf("check the row filter of %s: %w", t, err)
		}
		defer rollBack(ctx, conn, "ROLLBACK TO walrelay_filter")
	}
	_, applied, err := publishedFilter(ctx, conn, publication, t, filter)
	if err == nil && t.Updatable {
		err = checkFilterColumns(ctx, conn, t, filter)
	}
	tried := err == nil && !applied
	if tried {
		err = tryFilter(ctx, conn, t, filter)
	}
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err
	}
	r := &checkpoint.Refusal{
		What: fmt.Sprintf("the row filter of %s cannot be applied: %s", t, pgErr.Message),
		Remedy: "correct it under source.rows; it may use only built-in types, operators and immutable functions " +
			"(for a varchar column, write column::text IN (…))",
	}
	switch {
	case pgErr.Code == CodeInsufficientPrivilege && tried && !t.Owned:
		r.What, r.Err = fmt.Sprintf("only a superuser can publish %s with its row filter", t), err
		r.What += " (if the running connector captures the table, stop it first, or it unpublishes the table)"
		r.Remedy = "run the script of walrelay check --fix"
	case pgErr.Code == CodeInsufficientPrivilege:
		r.Remedy = fmt.Sprintf("GRANT CREATE ON DATABASE %s TO %[2]s; GRANT USAGE ON SCHEMA %[3]s TO %[2]s",
			quote(db.Name), quote(db.Role.Grantee), quote(t.Schema))
		if tried {
			r.What, r.Err = fmt.Sprintf("the row filter of %s cannot be applied", t), err
		}
	case pgErr.Code == CodeLockNotAvailable && !applied:
		r.What, r.Err = fmt.Sprintf("the row filter of %s cannot be applied", t), err
		r.Remedy = "wait for the session that locks the table"
	case !isInvalidExpression(err):
		return fmt.Errorf("check the row filter of %s: %w", t, err)
	}
	if pgErr.Detail != "" {
		r.What += " (" + pgErr.Detail + ")"
	}
	return r
}

// filterColumnsSQL lists the columns that are in the replica identity of a table and all its partitions. A future
// partition inherits only the primary key, so that stands for the identity of a partitioned table.
var filterColumnsSQL = `
SELECT coalesce(string_agg(quote_ident(a.attname), ', ' ORDER BY a.attnum), '') FROM pg_catalog.pg_attribute a
 WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped AND NOT EXISTS (
   SELECT FROM pg_catalog.pg_class c
    WHERE c.oid IN (SELECT $1 UNION SELECT relid FROM ` + PartitionTreeSQL("$1") + ` t)
      AND (c.relkind = 'p' OR c.relreplident <> 'f') AND NOT EXISTS (
        SELECT FROM pg_catalog.pg_index i JOIN pg_catalog.pg_attribute k ON k.attrelid = i.indrelid
         WHERE i.indrelid = c.oid AND k.attname = a.attname AND i.indimmediate
           AND array_position(i.indkey, k.attnum) < i.indnkeyatts
           AND CASE WHEN c.relkind = 'p' THEN i.indisprimary ELSE ` + catalogsql.IdentityIndex("c") + ` END))`

// checkFilterColumns refuses a valid filter that uses a column outside the replica identity. PostgreSQL accepts such
// a filter, and then rejects the application's UPDATE and DELETE.
func checkFilterColumns(ctx context.Context, conn *pgx.Conn, t Table, filter string) error {
	var columns string
	if err := conn.QueryRow(ctx, filterColumnsSQL, t.OID).Scan(&columns); err != nil {
		return err
	}
	// A missing column with the table's name would resolve to the whole row. Listing it twice makes it an error.
	visible := strings.Split(columns, ", ")
	if name := quote(t.Name); !slices.Contains(visible, name) && !slices.Contains(visible, t.Name) {
		visible = append(visible, "NULL AS "+name, "NULL AS "+name)
	}
	_, err := normalize(ctx, conn, t, strings.TrimPrefix(strings.Join(visible, ", "), ", "), filter)
	if !HasCode(err, CodeUndefinedColumn) && !HasCode(err, codeAmbiguousColumn) {
		return err
	}
	r := &checkpoint.Refusal{What: fmt.Sprintf("the row filter of %s uses a column outside its "+
		"replica identity (%s), so UPDATE and DELETE on it would fail once it is published", t, columns)}
	if t.Partitioned {
		return advise.With(r, "filter only on primary key columns, because new partitions inherit no other replica identity")
	}
	r.Remedy = fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY FULL", SQLName(t.Schema, t.Name))
	return advise.WithChange(r, checkpoint.ServerChange{Effect: advise.SetsFull})
}

func rollBack(ctx context.Context, conn *pgx.Conn, statement string) {
	if _, err := conn.Exec(ctx, statement); err != nil {
		_ = conn.Close(ctx) // this rolls back too
	}
}

// tryFilter publishes t in a transaction that is rolled back. An error in Sync would hold up all other tables.
func tryFilter(ctx context.Context, conn *pgx.Conn, t Table, filter string) error {
	if conn.PgConn().TxStatus() == 'I' { // otherwise CheckFilter has a savepoint
		if _, err := conn.Exec(ctx, "BEGIN READ WRITE"); err != nil {
			return err
		}
		defer rollBack(ctx, conn, "ROLLBACK")
	}
	name := fmt.Sprintf("walrelay_trial_%d", conn.PgConn().PID())
	_, err := conn.Exec(ctx, fmt.Sprintf("%s; CREATE PUBLICATION %s FOR TABLE ONLY %s%s WITH (publish_via_partition_root)",
		shortWaitSQL, name, SQLName(t.Schema, t.Name), whereSQL(filter)))
	if err != nil {
		return err
	}
	text, same, err := publishedFilter(ctx, conn, name, t, filter)
	if err != nil || same {
		return err
	}
	// Every poll would replace the filter and re-read the table.
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("PostgreSQL stores the row filter of %s in a form that cannot be recognized", t),
		Remedy: "write it under source.rows as " + text,
	}
}
