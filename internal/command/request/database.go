package request

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// checkDatabase verifies that every table can be read as requested.
func (o *target) checkDatabase(ctx context.Context, r checkpoint.Request) (replication.Database, error) {
	conn, err := o.ConnectPrimary(ctx)
	if err != nil {
		return replication.Database{}, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it was only used for reading
	db, err := replication.ReadDatabase(ctx, conn)
	if err != nil {
		return db, err
	}
	if db.InRecovery {
		return db, &checkpoint.Refusal{
			What:   "the server is a standby, which does not report which transactions are in progress",
			Risk:   "snapshot rows could not be merged correctly with streamed changes",
			Remedy: "set source.primary-dsn to the primary; streaming stays on the standby",
		}
	}
	tables, err := replication.Tables(ctx, conn)
	if err != nil {
		return db, err
	}
	var usage, refused []error
	for _, name := range r.Tables {
		switch err := o.checkTable(ctx, conn, tables, name, r.Where); {
		case errors.As(err, new(*connector.UsageError)):
			usage = append(usage, err)
		case checkpoint.IsRefusal(err):
			refused = append(refused, err)
		case err != nil:
			return db, err
		}
	}
	return db, joinProblems(usage, refused)
}

func (o *target) checkTable(
	ctx context.Context, conn *pgx.Conn, tables []replication.Table, name, where string,
) error {
	t := o.leaves[name]
	for i := range tables {
		if tables[i].String() == name {
			t = &tables[i]
		}
	}
	if t == nil {
		return refuseTable(ctx, conn, tables, name)
	}
	if o.leaves[name] == nil {
		if err := o.checkPublished(ctx, conn, t); err != nil {
			return err
		}
	}
	if err := checkRead(ctx, conn, t, where); err != nil {
		return err
	}
	if where == "" {
		return nil
	}
	keyed, err := o.keyed(ctx, conn, t)
	if err != nil || keyed {
		return err
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("%s has no key that identifies its rows, so it can only be read in full, "+
			"after a truncate", name),
		Risk:   "the rows outside of --where would be lost in the topic",
		Remedy: "omit --where",
	}
}

// refuseTable explains why a table cannot be captured, or suggests a similar name.
func refuseTable(ctx context.Context, conn *pgx.Conn, tables []replication.Table, name string) error {
	var (
		kind, persistence string
		partition         bool
		root              *string
	)
	err := conn.QueryRow(ctx, `
SELECT c.relkind::text, c.relpersistence::text, c.relispartition,
       (SELECT n2.nspname || '.' || r.relname FROM pg_catalog.pg_class r
         JOIN pg_catalog.pg_namespace n2 ON n2.oid = r.relnamespace
         WHERE c.relispartition AND r.oid = pg_catalog.pg_partition_root(c.oid))
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
 WHERE n.nspname || '.' || c.relname = $1 AND c.relkind IN ('r', 'p', 'v', 'm', 'f')
 LIMIT 1`, name).Scan(&kind, &persistence, &partition, &root)
	if errors.Is(err, pgx.ErrNoRows) {
		remedy := "correct --table; names are those of the catalog, in its spelling and without SQL quotes"
		if near := nearest(tables, name); near != "" {
			remedy = "did you mean --table " + quoting.Shell(near) + "?"
		}
		return &checkpoint.Refusal{What: fmt.Sprintf("table %s does not exist in this database", name), Remedy: remedy}
	}
	if err != nil {
		return fmt.Errorf("look up table %s: %w", name, err)
	}
	what, remedy := "belongs to the system or to an extension", "name a table of the application"
	switch {
	case partition && root != nil:
		what, remedy = "is a partition of "+*root+", through which its rows are published and read",
			"name the root: --table "+quoting.Shell(*root)
	case kind == "v", kind == "m", kind == "f":
		what = map[string]string{"v": "is a view", "m": "is a materialized view", "f": "is a foreign table"}[kind] +
			", which logical replication does not support"
	case persistence != "p":
		what, remedy = "is not logged, so its changes are not in the WAL", "ALTER TABLE … SET LOGGED, which captures it"
	}
	return &checkpoint.Refusal{What: fmt.Sprintf("%s %s", name, what), Remedy: remedy}
}

// nearest returns a table that differs in case or schema only.
func nearest(tables []replication.Table, name string) string {
	near := ""
	_, wanted, _ := strings.Cut(name, ".")
	for _, t := range tables {
		switch {
		case strings.EqualFold(t.String(), strings.ReplaceAll(name, `"`, "")):
			return t.String()
		case t.Name == wanted && near == "":
			near = t.String()
		}
	}
	return near
}

// checkPublished refuses a captured table that is not published, because the stream could not keep its rows
// up to date.
func (o *target) checkPublished(ctx context.Context, conn *pgx.Conn, t *replication.Table) error {
	names := o.PublicationNames()
	there := false
	for _, name := range names {
		plan := o.Publications
		plan.Publication = name
		cover, err := replication.Cover(ctx, conn, []replication.Table{*t}, plan)
		switch {
		case checkpoint.IsRefusal(err): // the publication does not exist
		case err != nil:
			return fmt.Errorf("look up the publications of %s: %w", t, err)
		case len(cover.Missing) == 0:
			return nil
		default:
			there = true
		}
	}
	switch {
	case !there && !o.Existing:
		return refuseNotStarted("publication " + names[0] + " does not exist")
	case !o.Existing:
		plan := o.Publications
		plan.Outbox = nil
		if _, err := replication.NewPlan([]replication.Table{*t}, plan); err != nil {
			return err // why it is not published
		}
		return &checkpoint.Refusal{
			What: fmt.Sprintf("%s is not captured: source.tables matches it, but it is not published", t),
			Risk: "its changes would be missing",
			Remedy: "if it is a former outbox or the copy of one, add its exact name to source.tables, because no pattern " +
				"selects it; if walrelay check names the table, do what it says: it may wait for a decision in the file; " +
				"then restart walrelay run, which publishes and reads it automatically",
		}
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("publication %s does not publish %s", names[0], t),
		Risk: "its rows would never change in the topic",
	},
		fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE %s, then retry",
			quoting.SQLName(names[0]), quoting.SQLName(t.Schema, t.Name)),
		"or set source.publication-mode: managed")
}

// keyed reports whether the table can be read by key ranges. The key is the replica identity index, the primary key
// under FULL or NOTHING, or a unique NOT NULL index that matches source.keys.
func (o *target) keyed(ctx context.Context, conn *pgx.Conn, t *replication.Table) (ok bool, err error) {
	columns := glob.Value(o.Router.Keys, t.String())
	if columns == nil {
		columns = []string{}
	}
	err = conn.QueryRow(ctx, `
SELECT EXISTS (
  SELECT FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class c ON c.oid = i.indrelid
   WHERE i.indrelid = $1 AND i.indisunique AND i.indisvalid AND i.indpred IS NULL
     AND (`+catalogsql.KeyIndex("c")+` OR i.indnkeyatts = pg_catalog.cardinality($2::text[]))
     AND NOT EXISTS (SELECT FROM pg_catalog.generate_series(0, i.indnkeyatts - 1) k
                      WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_attribute a
                             WHERE a.attrelid = i.indrelid AND a.attnum = i.indkey[k] AND `+catalogsql.HasNoNull("a")+`
                               AND (`+catalogsql.KeyIndex("c")+` OR a.attname = ANY ($2)))))`,
		t.OID, columns).Scan(&ok)
	if err != nil {
		return false, fmt.Errorf("look up the key of %s: %w", t, err)
	}
	return ok, nil
}

// lockTimeout is how long checkRead waits for concurrent DDL, in milliseconds.
const lockTimeout = "10000"

// checkRead runs EXPLAIN on the snapshot query, which validates the condition and the role's privileges.
func checkRead(ctx context.Context, conn *pgx.Conn, t *replication.Table, where string) error {
	tx, err := conn.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
	if err != nil {
		return fmt.Errorf("check table %s: %w", t, err)
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }() // it has written nothing
	if _, err := tx.Exec(ctx, `SELECT pg_catalog.set_config('row_security', 'off', true),
       pg_catalog.set_config('lock_timeout', $1, true)`, lockTimeout); err != nil {
		return fmt.Errorf("check table %s: %w", t, err)
	}
	from := "EXPLAIN SELECT 1 FROM " + quoting.SQLName(t.Schema, t.Name)
	if err := explain(ctx, tx, from); err != nil {
		return readError(t, err)
	}
	if where == "" {
		return nil
	}
	for _, form := range postgres.ConditionForms() {
		if err := explain(ctx, tx, from+form[0]+where+form[1]); err != nil {
			var pgErr *pgconn.PgError
			if !errors.As(err, &pgErr) || !isQueryError(err) {
				return readError(t, err)
			}
			text := pgErr.Message
			if at := int(pgErr.Position) - len([]rune(from+form[0])); at > 0 && at <= len([]rune(where)) {
				text += fmt.Sprintf(" at character %d of it", at)
			}
			if pgErr.Hint != "" {
				text += " (" + pgErr.Hint + ")"
			}
			return connector.Usagef("--where %q is not a valid condition on %s: %s (SQLSTATE %s); "+
				"no request was sent", where, t, text, pgErr.Code)
		}
	}
	return nil
}

// explain uses the extended protocol, which rejects multiple statements.
func explain(ctx context.Context, tx pgx.Tx, sql string) error {
	return tx.Conn().PgConn().ExecParams(ctx, sql, nil, nil, nil, nil).Read().Err
}

// isQueryError reports whether the query itself is at fault, rather than privileges, locks, resources or the
// connection. A condition with a parameter ($1) causes a protocol violation.
func isQueryError(err error) bool {
	cause := replication.CauseOf(err)
	return cause == replication.CauseStatement || cause == replication.CauseData ||
		replication.HasCode(err, replication.CodeProtocolViolation)
}

func readError(t *replication.Table, err error) error {
	var pgErr *pgconn.PgError
	switch {
	case errors.As(err, &pgErr) && pgErr.Code == replication.CodeLockNotAvailable:
		return fmt.Errorf("check table %s: %w; another session holds an exclusive lock on it (see "+
			"pg_blocking_pids()); retry when it is done", t, err)
	case pgErr == nil || pgErr.Code != replication.CodeInsufficientPrivilege:
		return fmt.Errorf("check table %s: %w", t, err)
	}
	remedy := "GRANT SELECT ON " + quoting.SQLName(t.Schema, t.Name) + " to the role of source.dsn, " +
		"and USAGE on its schema"
	if strings.Contains(pgErr.Message, "row-level security") || t.RowSecurity {
		remedy = "ALTER ROLE … BYPASSRLS for the role of source.dsn, since a policy would leave rows out; or " + remedy
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("the role may not read %s", t), Risk: "the connector could not read it either",
		Remedy: remedy, Err: err,
	}
}
