package outbox

import (
	"cmp"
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
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Target is a table whose rows can be marked or deleted. It is immutable.
type Target struct {
	Table
	// Key lists the columns that identify a row: a unique key plus the event id. The event id protects a new row
	// that reuses the key of a deleted one.
	Key []string
	// NoUniqueKey means that Key is the event id only. Rows with a duplicate event id are then left unchanged,
	// because one of them may be undelivered.
	NoUniqueKey bool
	sql         string // with one text array per column of Key
	placeSQL    string // runs instead of sql, unless it is empty; see placeStatement
	unique      int    // how many columns of Key belong to the unique key
	indexed     bool   // an index begins with the first column of Key
	hasRules    bool   // a rule can forbid RETURNING
	readsAll    bool   // the role may read every column, and so ctid and xmin
	// columns holds the attribute numbers of Key, which survive a rename.
	columns []int16
	byEvent *Target
}

// ByEvent returns a target that identifies rows by event id only.
func (t *Target) ByEvent() *Target {
	if t.NoUniqueKey {
		return t
	}
	return t.byEvent
}

// Same reports whether o runs the same statement on the same rows.
func (t *Target) Same(o *Target) bool {
	return t.SameKey(o) && t.sql == o.sql && t.placeSQL == o.placeSQL
}

// SameKey reports whether both keys consist of the same columns, even if these were renamed.
func (t *Target) SameKey(o *Target) bool {
	return t.OID == o.OID && t.NoUniqueKey == o.NoUniqueKey && slices.Equal(t.columns, o.columns)
}

// NewTarget inspects a table without changing it. It returns a *checkpoint.Refusal if the mark column or a
// privilege is missing.
func NewTarget(ctx context.Context, conn *pgx.Conn, t Table) (*Target, error) {
	target, err := readTarget(ctx, conn, t)
	if err != nil {
		return nil, err
	}
	targets, err := prepared(ctx, conn, []*Target{target})
	if err != nil {
		return nil, err
	}
	return targets[0], nil
}

// readTarget is NewTarget without the server's check of the statement.
func readTarget(ctx context.Context, conn *pgx.Conn, t Table) (*Target, error) {
	target := &Target{Table: t}
	if t.After == connector.AfterMark && t.Mark == "" {
		return nil, NoMark(advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("outbox table %s has no column to mark: neither published_at (a timestamp that is "+
				"NULL in a new row) nor status (an integer, a text or an enum)", t.String()),
			Risk: "delivered rows could not be distinguished from pending rows",
		},
			fmt.Sprintf("ALTER TABLE %s ADD COLUMN published_at timestamptz", t.PrintableSQL()),
			"or in its outbox entry write published: {column: NAME, value: VALUE}, after: delete or after: keep"))
	}
	if err := target.readKey(ctx, conn); err != nil {
		return nil, err
	}
	t = target.Table
	if err := t.checkPrivileges(ctx, conn, target.Key); checkpoint.IsRefusal(err) {
		return nil, NoMark(problem.Denied.Wrap(err)) // a new table or mark column has no grants yet
	} else if err != nil {
		return nil, err
	}
	types, err := target.readColumns(ctx, conn)
	if err != nil {
		return nil, err
	}
	at := slices.Index(target.Key, t.EventID)
	target.byEvent = &Target{
		Table: t, Key: target.Key[at : at+1 : at+1], NoUniqueKey: true, columns: target.columns[at : at+1],
	}
	if err := errors.Join(target.readIndexed(ctx, conn), target.byEvent.readIndexed(ctx, conn)); err != nil {
		return nil, err
	}
	target.sql, target.placeSQL = target.statement(types), target.placeStatement(types)
	target.byEvent.sql = target.byEvent.statement(types[at:])
	return target, nil
}

// prepared has the server check the names and types of the targets' statements, so that an invalid one fails the start.
// It returns the targets that pass, and the reasons of the others. If a table stays locked, the check is left to its
// first job.
func prepared(ctx context.Context, conn *pgx.Conn, targets []*Target) (valid []*Target, _ error) {
	if len(targets) == 0 {
		return nil, nil
	}
	if _, err := conn.Exec(ctx, fmt.Sprintf("SET lock_timeout = %d", LockWait.Milliseconds())); err != nil {
		return nil, fmt.Errorf("set lock_timeout: %w", err)
	}
	var statements []string
	for _, t := range targets {
		statements = append(statements, t.sql)
	}
	var problems []error
	for i, err := range postgres.PrepareEach(ctx, conn, statements) {
		if err == nil || isLocked(err) {
			valid = append(valid, targets[i])
		} else {
			problems = append(problems, targets[i].refuseStatement(err))
		}
	}
	if _, err := conn.Exec(ctx, "RESET lock_timeout"); err != nil {
		return nil, errors.Join(append(problems, fmt.Errorf("reset lock_timeout: %w", err))...)
	}
	return valid, errors.Join(problems...)
}

func (t *Target) refuseStatement(err error) error {
	if !replication.IsServer(err) {
		return fmt.Errorf("prepare to %s rows of %s: %w", t.After, t.String(), err)
	}
	return &checkpoint.Refusal{
		What:   fmt.Sprintf("outbox table %s does not support after: %s", t.String(), t.After),
		Risk:   "delivered rows would stay pending",
		Remedy: "correct the table, or published in its outbox entry; or set after: keep there",
		Err:    err,
	}
}

// readKey loads the columns that identify a row.
func (t *Target) readKey(ctx context.Context, conn *pgx.Conn) error {
	err := postgres.QueryTable(ctx, conn, `
SELECT array_agg(a.attname::text ORDER BY k.ord)
  FROM pg_catalog.pg_index i, unnest(i.indkey) WITH ORDINALITY AS k(attnum, ord), pg_catalog.pg_attribute a
 WHERE i.indrelid = $1 AND `+catalogsql.UniqueIndex+` AND i.indexprs IS NULL
   AND k.ord <= i.indnkeyatts AND a.attrelid = i.indrelid AND a.attnum = k.attnum
 GROUP BY i.indexrelid, i.indisprimary
HAVING bool_and(`+catalogsql.HasNoNull("a")+`)
 ORDER BY i.indisprimary DESC, count(*), i.indexrelid
 LIMIT 1`, t.OID).Scan(&t.Key)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the keys of %s: %w", t.String(), err)
	}
	t.unique = len(t.Key)
	if t.unique == 0 {
		t.Key = slices.Clone(t.keyWithoutIndex)
	}
	t.NoUniqueKey = len(t.Key) == 0
	if t.EventID == "" && t.NoUniqueKey {
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("outbox table %s has no primary key, and its event id is inside a column", t.String()),
			Risk:   "its delivered rows could not be identified",
			Remedy: "add a primary key, or set after: keep under its outbox entry",
		}
	}
	if t.EventID == "" { // a column of the key stands in; ByEvent leaves rows alone that share its value
		t.EventID = t.Key[len(t.Key)-1]
	}
	if !slices.Contains(t.Key, t.EventID) {
		t.Key = append(t.Key, t.EventID)
	}
	return nil
}

// checkPrivileges returns a refusal with the necessary statement if the role lacks a privilege.
func (t *Table) checkPrivileges(ctx context.Context, conn *pgx.Conn, key []string) error {
	var (
		role, grantee                       string
		schema, reads, writes, rowsFiltered bool
	)
	read := key
	if t.After == connector.AfterMark && !slices.Contains(read, t.Mark) {
		read = append(slices.Clone(key), t.Mark)
	}
	written := cmp.Or(t.Mark, t.EventID) // without a mark, a placeholder that always exists
	err := postgres.QueryTable(ctx, conn, `
SELECT quote_ident(current_user), quote_ident(`+catalogsql.Grantee("current_user")+`),
       has_schema_privilege(c.relnamespace, 'USAGE'),
       (SELECT bool_and(has_column_privilege(c.oid, attnum, 'SELECT')) FROM pg_catalog.pg_attribute
         WHERE attrelid = c.oid AND attname = ANY ($2::name[])),
       CASE WHEN $3::text = 'delete' THEN has_table_privilege(c.oid, 'DELETE')
         ELSE (SELECT has_column_privilege(c.oid, attnum, 'UPDATE') FROM pg_catalog.pg_attribute
                WHERE attrelid = c.oid AND attname = $4) END,
       row_security_active(c.oid)
  FROM pg_catalog.pg_class c WHERE c.oid = $1`,
		t.OID, read, t.After, written).Scan(&role, &grantee, &schema, &reads, &writes, &rowsFiltered)
	if err != nil {
		return fmt.Errorf("read privileges on %s: %w", t.String(), err)
	}
	grant := "DELETE"
	if t.After == connector.AfterMark {
		grant = "UPDATE (" + quoting.SQLName(t.Mark) + ")"
	}
	switch {
	case !schema || !reads || !writes:
		grants := []string{fmt.Sprintf("GRANT SELECT, %s ON %s TO %s", grant, t.PrintableSQL(), grantee)}
		if !schema {
			grants = append(grants, fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s", quoting.SQLName(t.Schema), grantee))
		}
		r := advise.WithChange(&checkpoint.Refusal{
			What: fmt.Sprintf("role %s may not %s delivered rows of outbox table %s", role, t.After, t.String()),
			Risk: "delivered rows would stay pending, and the slot would retain WAL",
			SQL:  strings.Join(grants, "; "),
		}, checkpoint.ServerChange{Effect: advise.GrantsOutbox})
		return advise.With(r, problem.Run(r.SQL), "or set after: keep under its outbox entry")
	case rowsFiltered:
		return advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("a row-level security policy hides rows of outbox table %s from role %s",
				t.String(), role),
			Risk: "a hidden row would be mistaken for a deleted one and stay pending",
		},
			fmt.Sprintf("ALTER ROLE %s BYPASSRLS", role),
			"or set after: keep under its outbox entry")
	}
	return nil
}

// readColumns loads the attribute numbers of Key and returns the SQL types.
func (t *Target) readColumns(ctx context.Context, conn *pgx.Conn) (types []string, err error) {
	err = postgres.QueryTable(ctx, conn, `
SELECT array_agg(pg_catalog.format_type(a.atttypid, a.atttypmod) ORDER BY c.ord), array_agg(a.attnum ORDER BY c.ord)
  FROM unnest($2::text[]) WITH ORDINALITY AS c(name, ord)
  JOIN pg_catalog.pg_attribute a ON a.attrelid = $1 AND a.attname = c.name AND NOT a.attisdropped`,
		t.OID, t.Key).Scan(&types, &t.columns)
	if err != nil {
		return nil, fmt.Errorf("read the column types of %s: %w", t.String(), err)
	}
	if len(types) != len(t.Key) {
		return nil, fmt.Errorf("read the column types of %s: its columns changed concurrently", t.String())
	}
	return types, nil
}

// statement builds the SQL that marks or deletes rows by key. It ignores rows that are deleted or already marked.
// Its result is whether the name still refers to this table, and whether a delete has found no row.
func (t *Target) statement(types []string) string {
	var arrays, names, match []string
	for i, column := range t.Key {
		arrays = append(arrays, fmt.Sprintf("pg_catalog.unnest($%d::pg_catalog.text[])", i+1))
		names = append(names, fmt.Sprintf("k%d", i))
		value := fmt.Sprintf("k.k%d::%s", i, types[i])
		match = append(match, t.equals("t."+pgx.Identifier{column}.Sanitize(), value, types[i]))
	}
	keys := fmt.Sprintf("ROWS FROM (%s) AS k(%s)", strings.Join(arrays, ", "), strings.Join(names, ", "))
	where := strings.Join(match, " AND ")
	if t.NoUniqueKey {
		id := pgx.Identifier{t.EventID}.Sanitize()
		where += fmt.Sprintf(" AND NOT EXISTS (SELECT FROM %s o WHERE %s "+
			"AND (o.tableoid, o.ctid) <> (t.tableoid, t.ctid))", t.SQL(), t.equals("o."+id, "t."+id, types[0]))
	}
	foundNone := "false"
	if t.After == connector.AfterDelete {
		// This sees the rows from before the delete. RETURNING would fail beside a rule such as DO INSTEAD UPDATE.
		foundNone = fmt.Sprintf("NOT EXISTS (SELECT FROM %s AS t, %s WHERE %s)", t.SQL(), keys, where)
	} else {
		where += " AND " + Opaque(t.Pending)
	}
	return fmt.Sprintf("WITH work AS (%s) SELECT %s, %s", t.change(keys, where), t.hasItsName(), foundNone)
}

// change returns the UPDATE or DELETE for the rows that a condition joins to keys.
func (t *Target) change(keys, where string) string {
	if t.After == connector.AfterDelete {
		return fmt.Sprintf("DELETE FROM %s AS t USING %s WHERE %s AND %s", t.SQL(), keys, t.hasItsName(), where)
	}
	return fmt.Sprintf("UPDATE %s AS t SET %s FROM %s WHERE %s AND %s", t.SQL(), t.Set(), keys, t.hasItsName(), where)
}

// hasItsName returns the SQL condition that no rotation has given the name to another table. It is evaluated under the
// table lock, so the name cannot change afterwards.
func (t *Target) hasItsName() string {
	return fmt.Sprintf("pg_catalog.to_regclass(%s)::pg_catalog.oid = %d", replication.QuoteLiteral(t.SQL()), t.OID)
}

// run marks or deletes the rows with these keys, and reports whether a delete has found none of them.
func (t *Target) run(ctx context.Context, conn *pgx.Conn, keys [][]byte) (foundNone bool, err error) {
	result := conn.PgConn().ExecParams(ctx, cmp.Or(t.placeSQL, t.sql), keys, nil, nil, nil).Read()
	if err := t.checkResult(result); err != nil {
		return false, err
	}
	row := result.Rows[0]
	if t.placeSQL != "" && string(row[2]) != "t" { // only a search by key follows a row that was updated meanwhile
		err = t.checkResult(conn.PgConn().ExecParams(ctx, t.sql, keys, nil, nil, nil).Read())
	}
	return string(row[1]) == "t", err
}

// checkResult returns an error if the statement failed or the name refers to another table.
func (t *Target) checkResult(result *pgconn.Result) error {
	if result.Err != nil {
		return result.Err
	}
	if len(result.Rows) != 1 || len(result.Rows[0]) < 2 || string(result.Rows[0][0]) != "t" {
		return &pgconn.PgError{
			Severity: "ERROR", Code: replication.CodeUndefinedTable,
			Message: t.String() + " now refers to another table",
		}
	}
	return nil
}
