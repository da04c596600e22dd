package outbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

const (
	// sampleTimeout limits a sample's wait for a lock, or its scan of a table without a key. The stream waits meanwhile.
	sampleTimeout = 250 * time.Millisecond
	// A read takes up to rowsPerRead inserts among the next maxPreviewed changes, and keeps maxKeptBytes of their rows.
	rowsPerRead, maxPreviewed = 500, 5000
	maxKeptBytes              = 4 << 20
	keptRowBytes              = 200 // besides its texts
)

var errAltered = errors.New("the table was altered concurrently")

// insertedRows reads the rows of streamed inserts, together with those of the inserts in the stream's queue.
type insertedRows struct {
	m      *Inserts
	kept   map[rowKey]*storedRow // nil for a row that is gone
	bytes  int                   // in kept
	fitted int                   // the number of rows that the last read could keep
}

// rowKey identifies an insert.
type rowKey struct {
	table *insertedTable
	xid   checkpoint.XID
	key   string // see AppendColumn
}

// storedRow is a row as a query has seen it after the commit of its insert.
type storedRow struct {
	xmin   string
	values replication.Tuple // valid for rowQuery.columns
}

// rowQuery selects rows of a table by their keys. Its columns are indexes into the streamed columns.
type rowQuery struct {
	prepared bool
	sql      string // up to the list of keys; empty if the rows cannot be found
	key      []int
	columns  []int // they follow xmin, and begin with key
	numbers  []int16
	fields   []pgconn.FieldDescription // of the first result
}

// sample returns the row of an insert, or nil if it is gone.
func (r *insertedRows) sample(ctx context.Context, t *insertedTable, c *replication.Change) (*storedRow, error) {
	return r.query(ctx, t, c, "statement_timeout", sampleTimeout)
}

// read is like sample, but waits longer. After its error, the next session reads the row again.
func (r *insertedRows) read(ctx context.Context, t *insertedTable, c *replication.Change) (*storedRow, error) {
	if t.query.prepared && !t.query.finds(c) {
		return nil, nil
	}
	if row, found := r.kept[t.keyOf(c)]; found {
		return row, nil
	}
	return r.query(ctx, t, c, "lock_timeout", lookup.DDLTimeout)
}

func (r *insertedRows) query(
	ctx context.Context, t *insertedTable, c *replication.Change, timeout string, wait time.Duration,
) (*storedRow, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
	defer cancel()
	current := func(ctx context.Context) (snapshot.MVCC, error) { return snapshot.Current(ctx, r.m.Conn) }
	visible, err := lookup.AwaitVisible(ctx, current, c.Txn.XID, wait)
	if err != nil {
		return nil, err
	}
	settings := fmt.Sprintf("SET LOCAL row_security = off; SET LOCAL %s = %d; ", timeout, wait.Milliseconds())
	for {
		if err := r.prepare(ctx, t, c); err != nil || !t.query.finds(c) {
			return nil, err
		}
		err := r.keep(ctx, t, settings, r.batch(t, c, visible))
		wasRenamed := replication.HasCode(err,
			replication.CodeUndefinedColumn, replication.CodeUndefinedTable, replication.CodeInvalidSchemaName)
		if !wasRenamed && !errors.Is(err, errAltered) {
			return r.kept[t.keyOf(c)], err
		}
		t.query.prepared = false
	}
}

// prepare sets t.query. It finds the columns by their numbers, because a name may have passed to a hidden column.
func (r *insertedRows) prepare(ctx context.Context, t *insertedTable, c *replication.Change) error {
	if t.query.prepared {
		return nil
	}
	names, table, err := r.currentNames(ctx, c)
	if err != nil {
		return err
	}
	q := rowQuery{prepared: true, key: t.keyColumns()}
	clear(r.kept)
	if q.key == nil || slices.ContainsFunc(q.key, func(at int) bool { return names[at].name == "" }) {
		t.query = q
		return nil
	}
	q.columns = slices.Clone(q.key)
	for at, column := range t.rel.Columns {
		isNeeded := t.uses[column.Name] != nil || column.Name == t.Created || at == t.column
		if isNeeded && names[at].name != "" && !slices.Contains(q.key, at) {
			q.columns = append(q.columns, at)
		}
	}
	var list []string
	for _, at := range q.columns {
		list, q.numbers = append(list, names[at].name), append(q.numbers, names[at].number)
	}
	q.sql = fmt.Sprintf("SELECT xmin, %s FROM %s WHERE (%s) IN ", ColumnsSQL(list), table, ColumnsSQL(list[:len(q.key)]))
	t.query = q
	return nil
}

type currentName struct {
	name   string
	number int16
}

// currentNames returns the quoted name of a table, and the names of those streamed columns that still have their types.
func (r *insertedRows) currentNames(ctx context.Context, c *replication.Change) (map[int]currentName, string, error) {
	mapping, err := r.m.Router.Mapping(c)
	if err != nil || mapping == nil {
		return nil, "", err
	}
	attributes, err := replication.Attributes(ctx, r.m.Conn, c.Relation.OID)
	if err != nil {
		return nil, "", err
	}
	described, err := replication.Describe(ctx, r.m.Conn, []uint32{c.Relation.OID})
	table := described[c.Relation.OID]
	if err != nil || table == nil {
		return nil, "", err
	}
	names := map[int]currentName{}
	for at, number := range mapping.Numbers() {
		if number < 1 || int(number) > len(attributes) {
			continue
		}
		name, streamed := attributes[number-1].Name, c.Relation.Columns[at].TypeOID
		isUnaltered := func(now replication.Column) bool { return now.Name == name && now.TypeOID == streamed }
		if slices.ContainsFunc(table.Columns, isUnaltered) {
			names[at] = currentName{name, number}
		}
	}
	return names, pgx.Identifier{table.Schema, table.Name}.Sanitize(), nil
}

// keyColumns returns the primary key, or else the event id. It is nil if there is neither.
func (t *insertedTable) keyColumns() (key []int) {
	for _, name := range t.Order.Primary {
		key = append(key, t.columnOf(name))
	}
	if id := t.columnUsedAs("id"); key == nil && id >= 0 && id != t.payload {
		return []int{id}
	}
	return key
}

func (t *insertedTable) keyOf(c *replication.Change) rowKey {
	var key []byte
	for _, at := range t.query.key {
		key = AppendColumn(key, c.New[at].Text)
	}
	return rowKey{t, c.Txn.XID, string(key)}
}

// batch returns the current insert, followed by the visible ones in the queue that need their rows too.
func (r *insertedRows) batch(t *insertedTable, c *replication.Change, visible snapshot.MVCC) []rowKey {
	inserts := []rowKey{t.keyOf(c)}
	if r.m.Preview == nil || !t.needsRow(c) {
		return inserts
	}
	previewed := 0
	r.m.Preview.Restart()
	r.m.Preview.Preview(func(next *replication.Change, _ int64) bool {
		isInsert := next.Relation == t.rel && next.Op == replication.OpCreate
		if isInsert && t.needsRow(next) && t.query.finds(next) && visible.Sees(next.Txn.XID) {
			inserts = append(inserts, t.keyOf(next))
		}
		previewed++
		return previewed < maxPreviewed && len(inserts) < min(2*r.fitted+2, rowsPerRead)
	}, nil)
	return inserts
}

// keep adds the rows of some inserts to r.kept: that of the first, and as many others as fit.
func (r *insertedRows) keep(ctx context.Context, t *insertedTable, settings string, inserts []rowKey) error {
	if r.kept == nil || r.bytes > maxKeptBytes {
		r.kept, r.bytes = map[rowKey]*storedRow{}, 0
	}
	rows, matches, room := map[string]*storedRow{}, map[string]int{}, maxKeptBytes
	results := r.m.Conn.PgConn().Exec(ctx, settings+t.query.sql+keysSQL(inserts, len(t.query.key)))
	var fields []pgconn.FieldDescription
	for results.NextResult() {
		result := results.ResultReader()
		for fields = slices.Clone(result.FieldDescriptions()); result.NextRow(); {
			key, row, size := t.decode(result.Values())
			if matches[key]++; room > 0 || key == inserts[0].key {
				rows[key], room = row, room-size
			}
		}
	}
	if err := results.Close(); err != nil {
		return err
	}
	if !t.query.accepts(fields, t.rel.OID) {
		return errAltered
	}
	maps.DeleteFunc(rows, func(key string, _ *storedRow) bool { return matches[key] > 1 }) // an event id may repeat
	r.bytes, r.fitted = r.bytes+maxKeptBytes-room+keptRowBytes*len(inserts), 0
	for _, insert := range inserts {
		if row := rows[insert.key]; row != nil || matches[insert.key] != 1 {
			r.kept[insert], r.fitted = row, r.fitted+1
		}
	}
	return nil
}

// keysSQL returns the list for IN.
func keysSQL(inserts []rowKey, width int) string {
	var keys []string
	for _, insert := range inserts {
		values := SplitKey([]byte(insert.key), width)
		for i, text := range values {
			values[i] = replication.QuoteLiteral(text)
		}
		keys = append(keys, "("+strings.Join(values, ", ")+")")
	}
	return "(" + strings.Join(keys, ", ") + ")"
}

// decode copies a row of t.query.
func (t *insertedTable) decode(fields [][]byte) (_ string, _ *storedRow, size int) {
	row := &storedRow{xmin: string(fields[0]), values: make(replication.Tuple, len(t.rel.Columns))}
	var key []byte
	for i, at := range t.query.columns {
		text := fields[1+i]
		row.values[at], size = replication.Value{Kind: replication.ValueText, Text: bytes.Clone(text)}, size+len(text)
		if text == nil {
			row.values[at].Kind = replication.ValueNull
		}
		if i < len(t.query.key) {
			key = AppendColumn(key, text)
		}
	}
	return string(key), row, size
}

// finds reports whether q can select the row of an insert. An event id may be NULL.
func (q *rowQuery) finds(c *replication.Change) bool {
	return q.sql != "" && !slices.ContainsFunc(q.key, func(at int) bool { return c.New[at].Kind != replication.ValueText })
}

// accepts reports whether a result has the columns for which q was prepared.
func (q *rowQuery) accepts(fields []pgconn.FieldDescription, oid uint32) bool {
	if q.fields == nil {
		q.fields = fields
	}
	isColumn := func(f pgconn.FieldDescription, number int16) bool {
		return f.TableOID == oid && f.TableAttributeNumber == uint16(number)
	}
	return slices.Equal(fields, q.fields) && slices.EqualFunc(fields[1:], q.numbers, isColumn)
}
