package replay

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
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// pageRows is how many rows one statement reads, if an index has their order.
const pageRows = 50_000

// rowReader reads chosen rows of an outbox in the order of existing rows. Each statement locks the table, and a
// migration that waits for that lock makes the application wait. So the caller must only store the rows of a page.
type rowReader struct {
	conn  *replication.Conn
	table outbox.Table
	rel   *replication.Relation // the columns that the stream has
	// extras are SQL expressions whose values follow the columns of rel in each row.
	extras []string

	from, condition string
	paged           bool     // an index has the order, and no two rows have the same place in it
	after           []string // the order's values in the last row, as SQL
	fields          []pgconn.FieldDescription
	done            bool
}

// openRows checks the condition of o and the role's rights, and chooses the order.
func openRows(ctx context.Context, o *OutboxOptions, f *undelivered.Finder, rows *undelivered.Rows) (*rowReader, error) {
	rel := rows.Relation
	r := &rowReader{conn: f.Conn, rel: rows.Streamed(), condition: "true"}
	refused, err := snapshot.Access(ctx, r.conn, []uint32{rel.OID})
	if err = cmp.Or(err, refused[rel.OID]); err != nil {
		return nil, err
	}
	// The condition may call any function.
	readOnly := postgres.Settings{"default_transaction_read_only": "on", "row_security": "off"}
	if err := postgres.Set(ctx, r.conn, readOnly); err != nil {
		return nil, fmt.Errorf("make the session read-only: %w", err)
	}
	if o.Where != "" {
		fault, err := postgres.CheckCondition(ctx, r.conn, rel.Schema, rel.Name, o.Where)
		if err != nil {
			return nil, err
		}
		if fault != "" {
			return nil, connector.Usagef("--where %q is not a valid condition on %s: %s", o.Where, o.Table, fault)
		}
		r.narrow(o.Where)
	}
	if r.table, err = outbox.ReadTable(ctx, r.conn, f.Router, rel, o.After.Of(o.Table)); err != nil {
		return nil, err
	}
	r.narrow(r.table.Where)
	if err := r.applyPublications(ctx, o.PublicationNames()); err != nil {
		return nil, err
	}
	return r, r.plan(ctx, o)
}

// narrow adds a condition, unless it is empty. The line break ends a comment.
func (r *rowReader) narrow(condition string) {
	if condition != "" {
		r.condition += " AND (" + condition + "\n)"
	}
}

// applyPublications leaves out the rows that the stream would not have.
func (r *rowReader) applyPublications(ctx context.Context, publications []string) error {
	var filters []string
	err := r.conn.QueryRow(ctx, `
SELECT pg_catalog.array_agg(coalesce(pg_catalog.to_jsonb(p) ->> 'rowfilter', 'true'))
  FROM pg_catalog.pg_publication_tables p WHERE pubname = ANY ($1) AND schemaname = $2 AND tablename = $3`,
		publications, r.table.Schema, r.table.Name).Scan(&filters)
	if err != nil {
		return fmt.Errorf("read the row filter of %s: %w", &r.table, err)
	}
	if len(filters) == 0 {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("outbox %s is not published under this name", &r.table),
			Risk: "it is not known which of its rows are events",
			Remedy: "name the table as walrelay status does, which for a partition is usually its root; " +
				"if the outbox is new, start the connector first",
		}
	}
	r.narrow("(" + strings.Join(filters, ") OR (") + ")")
	return nil
}

// plan chooses the order as for a backlog whose pending rows are the chosen ones, and finds out how to read in it.
func (r *rowReader) plan(ctx context.Context, o *OutboxOptions) error {
	chosen := r.table
	chosen.Pending = r.condition
	if err := chosen.ChooseOrder(ctx, r.conn, true); err != nil {
		return err
	}
	r.table.Order = chosen.Order
	var partitioned, hasChildren bool
	var leads []string
	err := r.conn.QueryRow(ctx, `
SELECT c.relkind = 'p', EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhparent = c.oid),
       ARRAY(SELECT a.attname::text FROM pg_catalog.pg_index i
               JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
               JOIN pg_catalog.pg_opclass k ON k.oid = i.indclass[0] AND k.opcdefault AND k.opcmethod = 403 -- btree
              WHERE i.indrelid = c.oid AND i.indisvalid AND i.indpred IS NULL)
  FROM pg_catalog.pg_class c WHERE c.oid = $1`, r.table.OID).Scan(&partitioned, &hasChildren, &leads)
	if err != nil {
		return fmt.Errorf("look up the indexes of %s: %w", &r.table, err)
	}
	order := r.table.Order
	r.paged = order.Primary != nil && !order.ByXmin() && slices.Contains(leads, order.Columns[0])
	if r.from = r.table.SQL(); partitioned {
		return nil
	}
	r.from = "ONLY " + r.from
	if hasChildren {
		o.Logger.Warn().Str("table", o.Table).Msg("the rows of child tables are not included; replay each child by name")
	}
	return nil
}

func quoteAll(names []string) (quoted []string) {
	for _, name := range names {
		quoted = append(quoted, pgx.Identifier{name}.Sanitize())
	}
	return quoted
}

// pageSQL returns the query for the next page. Its last fields are the columns of the order.
func (r *rowReader) pageSQL() string {
	var names []string
	for _, c := range r.rel.Columns {
		names = append(names, c.Name)
	}
	order := quoteAll(r.table.Order.Columns)
	list, orderList := slices.Concat(quoteAll(names), r.extras, order), strings.Join(order, ", ")
	sql := fmt.Sprintf("SELECT %s FROM %s WHERE %s", strings.Join(list, ", "), r.from, r.condition)
	if r.after != nil {
		sql += fmt.Sprintf(" AND (%s) > (%s)", orderList, strings.Join(r.after, ", "))
	}
	sql += " ORDER BY " + r.table.Order.SQL()
	if r.paged {
		sql += fmt.Sprintf(" LIMIT %d", pageRows)
	}
	return sql
}

// readPage passes the next rows to visit, and sets r.done after the last. A row is valid during the call.
func (r *rowReader) readPage(ctx context.Context, visit func(values [][]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := r.conn.PgConn().ExecParams(ctx, r.pageSQL(), nil, nil, nil, nil)
	width, n := len(r.rel.Columns)+len(r.extras), 0
	err := r.checkFields(result.FieldDescriptions())
	for err == nil && result.NextRow() {
		values := result.Values()
		if n++; r.paged && n == pageRows {
			r.after = nil
			for _, text := range values[width:] {
				r.after = append(r.after, quoting.SQLString(string(text)))
			}
		}
		err = visit(values[:width])
	}
	if err != nil {
		cancel() // Close would read the rest
	}
	_, closeErr := result.Close()
	if err = cmp.Or(err, closeErr); err != nil {
		return fmt.Errorf("read the rows of %s: %w", &r.table, err)
	}
	r.done = !r.paged || n < pageRows
	return nil
}

// checkFields refuses a page whose names or types mean other columns than those of the first page. A name could
// otherwise pass to a hidden column.
func (r *rowReader) checkFields(fields []pgconn.FieldDescription) error {
	if r.fields == nil {
		r.fields = slices.Clone(fields)
	}
	if len(fields) == 0 || slices.Equal(fields, r.fields) { // a statement that has failed has none
		return nil
	}
	return &checkpoint.Refusal{What: "the table was altered concurrently", Remedy: "repeat the command"}
}

// ReadRows passes the rows of an outbox to visit, as outbox replay --all would choose and order them. Each ends with the
// values of some SQL expressions. The connection of f becomes read-only.
func (o Options) ReadRows(
	ctx context.Context, f *undelivered.Finder, rows *undelivered.Rows, extras []string, visit func(replication.Tuple) error,
) error {
	r, err := openRows(ctx, &OutboxOptions{Options: o, Table: rows.Relation.Schema + "." + rows.Relation.Name}, f, rows)
	if err != nil {
		return err
	}
	r.extras = extras
	spool := newRowSpool()
	for err == nil && !r.done {
		err = r.readPage(ctx, func(values [][]byte) error { return spool.add(undelivered.AppendTuple(nil, values)) })
		if err == nil {
			err = spool.each(visit)
		}
		err = errors.Join(err, spool.clear())
	}
	return err
}
