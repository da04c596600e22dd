package find

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// queryTimeout limits the wait for a lock, and the scan for an id that has no index.
const queryTimeout = "5s"

// rowQuery selects the rows of one key or event.
type rowQuery struct {
	rel       *replication.Relation
	omitted   []int // columns that are not fetched
	condition string
	filter    string // of the rows that are sent
	limit     int
}

// rowsRead is the result of a rowQuery.
type rowsRead struct {
	rows     []verify.Row
	filtered bool // the filter has rejected a row
	snapshot snapshot.MVCC
}

// readRows runs a query, and evaluates test for each row. It returns a refusal if the query is too slow or not allowed.
func (f *finder) readRows(ctx context.Context, q rowQuery, test string) (rowsRead, error) {
	from, err := f.fromItem(ctx, q.rel)
	if err != nil {
		return rowsRead{}, err
	}
	tx, err := postgres.Begin(ctx, f.conn)
	if err != nil {
		return rowsRead{}, fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback(ctx) }() // it has only read
	read, err := f.readInTransaction(ctx, q, from, test)
	name := q.rel.Schema + "." + q.rel.Name
	switch {
	case replication.HasCode(err, replication.CodeQueryCanceled):
		return read, &checkpoint.Refusal{
			What:   fmt.Sprintf("the query for the row took over %s: %s is locked, or lacks an index", queryTimeout, name),
			Remedy: "repeat this command when the lock is released, or add an index",
		}
	case replication.HasCode(err, replication.CodeInsufficientPrivilege):
		return read, &checkpoint.Refusal{
			What:   fmt.Sprintf("cannot read %s: %v", name, err),
			Remedy: "run the statements that walrelay check -c FILE --fix=sql prints",
		}
	case err != nil:
		return read, fmt.Errorf("read the row of %s: %w", name, err)
	}
	return read, nil
}

// fromItem names a table with its partitions, but without its INHERITS children, which are tables of their own.
func (f *finder) fromItem(ctx context.Context, rel *replication.Relation) (string, error) {
	var only string
	err := postgres.Do(ctx, f.conn, func() error {
		return f.conn.QueryRow(ctx, `SELECT CASE relkind WHEN 'p' THEN '' ELSE 'ONLY ' END FROM pg_catalog.pg_class
 WHERE oid = $1`, rel.OID).Scan(&only)
	})
	if err != nil {
		return "", fmt.Errorf("look up table %s.%s: %w", rel.Schema, rel.Name, err)
	}
	return only + replication.SQLName(rel.Schema, rel.Name), nil
}

func (f *finder) readInTransaction(ctx context.Context, q rowQuery, from, test string) (read rowsRead, err error) {
	pg := f.conn.PgConn()
	// The lock precedes the snapshot, because an older snapshot sees a rewritten table as empty.
	if err := pg.Exec(ctx, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY; SET LOCAL row_security = off; "+
		"SET LOCAL statement_timeout = '"+queryTimeout+"'; LOCK TABLE "+from+" IN ACCESS SHARE MODE").Close(); err != nil {
		return read, err
	}
	if read.snapshot, err = snapshot.Current(ctx, f.conn); err != nil {
		return read, err
	}
	sql := fmt.Sprintf("SELECT (%s\n) IS TRUE, (%s\n) IS TRUE, %s FROM %s WHERE %s LIMIT %d", // a newline ends a comment
		cmp.Or(q.filter, "true"), cmp.Or(test, "false"), q.columns(), from, q.condition, q.limit)
	result := pg.ExecParams(ctx, sql, nil, nil, nil, nil)
	for result.NextRow() {
		values := result.Values()
		if string(values[0]) != "t" {
			read.filtered = true
			continue
		}
		row := verify.Row{Passed: string(values[1]) == "t"}
		for _, text := range values[2:] {
			row.Tuple = append(row.Tuple, valueOf(text))
		}
		read.rows = append(read.rows, row)
	}
	_, err = result.Close()
	return read, err
}

func (q rowQuery) columns() string {
	list := make([]string, len(q.rel.Columns))
	for i, c := range q.rel.Columns {
		list[i] = replication.SQLName(c.Name)
		if slices.Contains(q.omitted, i) {
			list[i] = "NULL"
		}
	}
	return strings.Join(list, ", ")
}

func valueOf(text []byte) replication.Value {
	if text == nil {
		return replication.Value{Kind: replication.ValueNull}
	}
	return replication.Value{Kind: replication.ValueText, Text: slices.Clone(text)}
}

var errConcurrentDrop error = &checkpoint.Refusal{
	What: "the table was dropped, renamed or unpublished concurrently", Remedy: "repeat this command",
}

// describe returns a table as the stream has it.
func (f *finder) describe(ctx context.Context, t snapshot.Table) (*replication.Relation, error) {
	rel, err := snapshot.Describe(ctx, f.conn, f.o.PublicationNames(), t.OID)
	if err != nil {
		return nil, err
	}
	if rel == nil || rel.Schema != t.Schema || rel.Name != t.Name {
		return nil, errConcurrentDrop
	}
	return rel, nil
}

// filterOf returns the condition for the rows that are sent. The file and the publication differ until a restart, or if
// somebody else manages the publication. A row must pass both.
func (f *finder) filterOf(ctx context.Context, t snapshot.Table) (string, error) {
	var filters []string
	if !t.Outbox { // only a publication can filter an outbox
		filters = glob.All(f.o.Publications.Rows, t.String())
	}
	if replication.ServerMajor(f.conn.PgConn()) < 15 {
		return glob.And(filters), nil
	}
	var published []string
	err := f.conn.QueryRow(ctx, `SELECT ARRAY(SELECT pg_catalog.pg_get_expr(r.prqual, r.prrelid)
  FROM pg_catalog.pg_publication_rel r JOIN pg_catalog.pg_publication p ON p.oid = r.prpubid
 WHERE p.pubname = ANY ($1) AND r.prrelid = $2 AND r.prqual IS NOT NULL)`,
		f.o.PublicationNames(), t.OID).Scan(&published)
	if err != nil {
		return "", fmt.Errorf("read the row filter of %s: %w", t, err)
	}
	return glob.And(append(filters, published...)), nil
}

// canonical returns a value as PostgreSQL would print it from the column, such as a uuid in lower case. Its error does
// not repeat the value, because the column may be masked.
func (f *finder) canonical(ctx context.Context, c replication.Column, value string) (string, error) {
	var typeName string
	var result *pgconn.Result
	err := postgres.Do(ctx, f.conn, func() error {
		err := f.conn.QueryRow(ctx, "SELECT pg_catalog.format_type($1, $2)", c.TypeOID, c.TypeMod).Scan(&typeName)
		if err != nil {
			return err
		}
		sql := "SELECT $1, true"
		if c.TypeMod >= 0 { // the cast pads, but it would also round or cut the value to that of another row
			sql = fmt.Sprintf("SELECT $1::%s, $1::%[1]s = $1", typeName)
		}
		result = f.conn.PgConn().ExecParams(ctx, sql, [][]byte{[]byte(value)}, []uint32{c.TypeOID}, nil, nil).Read()
		return result.Err
	})
	// These are the classes of a bad value, and of a domain's constraint.
	pgErr, fromServer := errors.AsType[*pgconn.PgError](err)
	invalid := fromServer && slices.Contains([]string{"22", "23"}, pgErr.Code[:2])
	switch {
	case err != nil && !invalid:
		return "", fmt.Errorf("convert the value for column %s: %w", c.Name, err)
	case invalid, string(result.Rows[0][1]) != "t":
		return "", connector.Usagef("the value for column %s does not fit its type, %s; write it as psql prints it",
			c.Name, typeName)
	}
	return string(result.Rows[0][0]), nil
}
