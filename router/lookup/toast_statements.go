package lookup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// maxStatements limits the memory that prepared statements take on the server.
const maxStatements = 1024

var errAltered = errors.New("the table's columns were altered during the read")

// rowStatement is the prepared query for the rows of a shape that lack the same columns.
type rowStatement struct {
	id       int
	prepared *pgconn.StatementDescription
	shape    *shape
	// columns is what the router has asked for. Changes have those in compared, and lack those in large.
	columns, compared, large []int

	// attributes is valid as long as columnsSQL returns this fingerprint.
	fingerprint string
	attributes  []replication.Attribute
	altered     checkpoint.XID // the last transaction that altered a large column, or one of the key

	rowBytes int           // about the largest of its recent rows; 0 before the first
	rowTime  time.Duration // what a read took in its last batch; 0 before the first
	failed   bool          // it is not used for coming changes until it has worked for a current one
}

type statementKey struct {
	shape     *shape
	unchanged string
}

// rowStatements holds the prepared statements of a connection.
type rowStatements struct {
	conn   *replication.Conn
	byKey  map[statementKey]*rowStatement
	lastID int
}

func newRowStatements(conn *replication.Conn) rowStatements {
	return rowStatements{conn: conn, byKey: map[statementKey]*rowStatement{}}
}

// last returns the statement that was last prepared for a change like q, or nil.
func (r *rowStatements) last(q *question) *rowStatement {
	return r.byKey[statementKey{q.shape, q.unchanged}]
}

// find is last, if that statement has these columns.
func (r *rowStatements) find(q *question, columns []int) *rowStatement {
	if s := r.last(q); s != nil && slices.Equal(s.columns, columns) {
		return s
	}
	return nil
}

// mayBeOutdated reports whether a statement may work if it is prepared again, as after a change of a column's type.
func mayBeOutdated(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && !errors.Is(err, errBatch) {
		const planChanged, nameClass = "0A000", "42"
		return e.Code == planChanged || strings.HasPrefix(e.Code, nameClass) || replication.DefinitionChanged(err)
	}
	return errors.Is(err, errAltered)
}

// prepare creates or replaces the statement for changes like q.
func (r *rowStatements) prepare(ctx context.Context, q *question, columns []int) (_ *rowStatement, err error) {
	key := statementKey{q.shape, q.unchanged}
	if err := r.makeRoom(ctx, key); err != nil {
		return nil, err
	}
	r.lastID++
	s := &rowStatement{id: r.lastID, shape: q.shape, columns: columns}
	for _, i := range columns {
		if isUnchanged(q.row[i]) {
			s.large = append(s.large, i)
		} else {
			s.compared = append(s.compared, i)
		}
	}
	defer func() {
		_, ended := r.conn.Exec(ctx, "ROLLBACK")
		err = errors.Join(err, ended)
	}()
	// Preparing a statement locks its table.
	_, err = r.conn.Exec(ctx, "BEGIN READ ONLY; SET LOCAL plan_cache_mode = force_generic_plan; "+
		"SET LOCAL lock_timeout = '"+lockTimeout+"'")
	if err != nil {
		return nil, err
	}
	if err := s.prepare(ctx, r.conn); err != nil {
		return nil, err
	}
	r.byKey[key] = s
	return s, nil
}

// makeRoom removes the statement with this key. If there is none and the limit is reached, it removes any other.
func (r *rowStatements) makeRoom(ctx context.Context, key statementKey) error {
	if r.byKey[key] == nil && len(r.byKey) >= maxStatements {
		for key = range r.byKey {
			break
		}
	}
	s := r.byKey[key]
	if s == nil {
		return nil
	}
	delete(r.byKey, key)
	return r.conn.PgConn().Deallocate(ctx, s.prepared.Name)
}

func (s *rowStatement) prepare(ctx context.Context, conn *replication.Conn) (err error) {
	oid := s.shape.rel.OID
	if err := conn.QueryRow(ctx, columnsSQL, []uint32{oid}).Scan(&s.fingerprint); err != nil {
		return err
	}
	if s.attributes, err = replication.Attributes(ctx, conn, oid); err != nil {
		return err
	}
	used := s.names(slices.Concat(s.shape.identity, s.large))
	for _, a := range s.attributes {
		if slices.Contains(used, a.Name) {
			s.altered = max(s.altered, a.Changed)
		}
	}
	condition, err := snapshot.KeyParameters(ctx, conn, oid, s.names(s.shape.identity))
	if err != nil {
		return err
	}
	s.prepared, err = conn.PgConn().Prepare(ctx, fmt.Sprint("toast_", s.id), s.sql(condition), nil)
	return err
}

func (s *rowStatement) names(columns []int) (names []string) {
	for _, i := range columns {
		names = append(names, s.shape.rel.Columns[i].Name)
	}
	return names
}

// The fields of a rowStatement's result. The compared columns and then the large ones follow.
const (
	fieldXmin = iota
	fieldFirst
	fieldFits
	fieldColumns
)

// sql returns the query. Two parameters follow those of the key: an xmin, and a limit for the stored size. Large values
// are left out unless the row meets both. NULL stands for any xmin, or any size.
func (s *rowStatement) sql(keyCondition string) string {
	rel, n := s.shape.rel, len(s.shape.identity)
	var sizes []string
	for _, name := range s.names(s.large) {
		sizes = append(sizes, "pg_catalog.pg_column_size(t."+replication.SQLName(name)+")::int8")
	}
	fits := fmt.Sprintf("(%s <= $%d::int8) IS NOT FALSE", strings.Join(sizes, " + "), n+2)
	list := []string{"t.xmin", "t.cmin = '0' AND t.xmax = '0'", fits}
	for _, name := range s.names(s.compared) {
		list = append(list, "t."+replication.SQLName(name))
	}
	for _, name := range s.names(s.large) {
		list = append(list, fmt.Sprintf("CASE WHEN (t.xmin = $%d::xid) IS NOT FALSE AND %s THEN t.%s END",
			n+1, fits, replication.SQLName(name)))
	}
	return fmt.Sprintf(`SELECT %s FROM %s t WHERE %s AND (t.tableoid = '%[4]d' OR
		'%[4]d'::oid IN (SELECT relid::oid FROM pg_catalog.pg_partition_ancestors(t.tableoid)))`,
		strings.Join(list, ", "), replication.SQLName(rel.Schema, rel.Name), keyCondition, rel.OID)
}

// sameColumns is sameColumn for the key and the large columns.
func (s *rowStatement) sameColumns(oldest checkpoint.XID) bool {
	differs := func(i int) bool { return !sameColumn(s.attributes, s.shape.rel.Columns[i].Name, i, oldest) }
	return !slices.ContainsFunc(s.shape.identity, differs) && !slices.ContainsFunc(s.large, differs)
}

// sameColumn reports whether a name still refers to the column that had it, at index, when a change was written.
// Otherwise it may now be a hidden column. Transactions before oldest had ended by then.
func sameColumn(attributes []replication.Attribute, name string, index int, oldest checkpoint.XID) bool {
	shifted := false // positions in the catalog may differ from those in the change
	for _, a := range attributes {
		justDropped, unsent := a.Dropped && a.Changed >= oldest, !a.Dropped && a.Unsent
		shifted = shifted || justDropped || unsent
		if a.Name == name {
			inPlace := index == 0 && !shifted
			return a.Changed < oldest || inPlace
		}
		if !a.Dropped {
			index--
		}
	}
	return false
}
