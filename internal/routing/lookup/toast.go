package lookup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/snapshot"
)

// toastPause is how long a table is not read after a failure, so that it does not delay the other tables.
const toastPause = 30 * time.Second

var errNotVisible = errors.New("the transaction is not visible yet; it may be waiting for a synchronous standby")

// Toast reads unchanged TOAST values from their tables.
type Toast struct {
	l       *Lookup
	log     zerolog.Logger
	paused  map[uint32]time.Time // until when, by table; 0 stands for all tables
	visible checkpoint.XID       // the last transaction that was waited for
	keys    map[uint32]toastKey  // by table
}

// toastKey finds a row in one version of a table.
type toastKey struct {
	rel       *replication.Relation
	condition func(key []string) string
}

// Toast returns a Toast that uses l's connection.
func (l *Lookup) Toast(log zerolog.Logger) *Toast {
	return &Toast{l: l, log: log, paused: map[uint32]time.Time{}, keys: map[uint32]toastKey{}}
}

// Read implements router.ToastOptions.Read. If the server refuses, the record names the values as missing.
func (t *Toast) Read(c *replication.Change, columns []int, moved bool) (replication.Tuple, error) {
	oid, table := c.Relation.OID, c.Relation.Schema+"."+c.Relation.Name
	if now := time.Now(); now.Before(t.paused[oid]) || now.Before(t.paused[0]) {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(t.l.base, Timeout)
	defer cancel()
	row, err := t.read(ctx, c, columns, moved)
	switch {
	case err == nil:
		return row, nil
	case errors.Is(err, errNotVisible):
		oid = 0
	case !replication.IsServer(err) || t.l.conn.IsClosed():
		return nil, fmt.Errorf("read unchanged values of %s: %w", table, err)
	}
	t.paused[oid] = time.Now().Add(toastPause)
	t.log.Warn().Err(err).Str("table", table).Float64("retry_seconds", toastPause.Seconds()).
		Msg("cannot read unchanged TOAST values; records name them in the header toast-missing; " +
			"fix the error, or use REPLICA IDENTITY FULL")
	return nil, nil
}

func (t *Toast) read(
	ctx context.Context, c *replication.Change, columns []int, moved bool,
) (_ replication.Tuple, err error) {
	if err := t.waitVisible(ctx, c.Txn.XID); err != nil {
		return nil, err
	}
	// The transaction keeps the table's lock until the names of its columns are checked.
	defer func() {
		_, ended := t.l.conn.Exec(ctx, "ROLLBACK")
		err = errors.Join(err, ended)
	}()
	if _, err := t.l.conn.Exec(ctx, `BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY; SET LOCAL row_security = off;
		SET LOCAL lock_timeout = '1s'; SET LOCAL statement_timeout = '15s'`); err != nil {
		return nil, err
	}
	row, err := t.selectRow(ctx, c, columns, moved)
	if row == nil {
		return nil, err
	}
	attributes, err := replication.Attributes(ctx, t.l.conn, c.Relation.OID)
	if err != nil {
		return nil, err
	}
	var oldest checkpoint.XID
	if err := t.l.conn.QueryRow(ctx, "SELECT coalesce(("+format.CatalogXminQuery+"), 0)").Scan(&oldest); err != nil {
		return nil, err
	}
	for _, i := range columns {
		column := c.Relation.Columns[i]
		used := column.Identity || c.New[i].Kind == replication.ValueUnchanged
		if used && !sameColumn(attributes, column.Name, i, oldest) {
			return nil, nil
		}
	}
	return row, nil
}

// waitVisible waits until queries see a transaction. The stream sends it earlier; see replication.DDLPending.
func (t *Toast) waitVisible(ctx context.Context, xid checkpoint.XID) error {
	for start := time.Now(); t.visible != xid; {
		late, running := time.Since(start) > ddlTimeout, false
		err := t.l.conn.QueryRow(ctx, `SELECT (pg_catalog.pg_xact_status($1::text::xid8) = 'in progress') IS TRUE`,
			fmt.Sprint(uint64(xid))).Scan(&running)
		switch {
		case err != nil:
			return err
		case !running:
			t.visible = xid
		case late:
			return errNotVisible
		default:
			time.Sleep(ddlPoll)
		}
	}
	return nil
}

// selectRow returns the row with the key of c, if c's transaction wrote it and it has all values that c has. It returns
// an empty tuple if no row has those values any more, whoever wrote it.
func (t *Toast) selectRow(
	ctx context.Context, c *replication.Change, columns []int, moved bool,
) (replication.Tuple, error) {
	key, err := t.keyCondition(ctx, c)
	if err != nil {
		return nil, err
	}
	rows, err := t.matchingRows(ctx, c, columns, key+" AND "+versionCondition(c, moved))
	if len(rows) == 1 {
		return rows[0], nil
	}
	if err == nil {
		unchanged := func(i int) bool { return c.New[i].Kind == replication.ValueUnchanged }
		rows, err = t.matchingRows(ctx, c, slices.DeleteFunc(slices.Clone(columns), unchanged), key)
	}
	if replication.DefinitionChanged(err) {
		return nil, nil // not logged: the message may quote a masked key
	}
	if err != nil || len(rows) > 0 { // a savepoint or a rewrite gives the same row another xmin
		return nil, err
	}
	return replication.Tuple{}, nil
}

// matchingRows returns those rows of the table of c that meet a condition, and have all values that c has.
func (t *Toast) matchingRows(
	ctx context.Context, c *replication.Change, columns []int, condition string,
) (rows []replication.Tuple, _ error) {
	result := t.l.conn.PgConn().ExecParams(ctx, rowQuery(c.Relation, columns, condition), nil, nil, nil, nil).Read()
	if result.Err != nil {
		delete(t.keys, c.Relation.OID) // a type or an operator may have been renamed
		return nil, result.Err
	}
	for _, texts := range result.Rows {
		row := make(replication.Tuple, len(c.New))
		for n, i := range columns {
			row[i].Text = texts[n]
		}
		if !slices.ContainsFunc(columns, func(i int) bool { return contradicts(c.New[i], row[i].Text) }) {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// contradicts reports whether a streamed value is known to differ from a stored one, which is nil for NULL.
func contradicts(sent replication.Value, stored []byte) bool {
	if (sent.Kind == replication.ValueNull) != (stored == nil) {
		return true
	}
	return sent.Kind == replication.ValueText && !bytes.Equal(sent.Text, stored)
}

// keyCondition returns the SQL condition for the replica identity of c.New.
func (t *Toast) keyCondition(ctx context.Context, c *replication.Change) (_ string, err error) {
	var names, values []string
	for i, column := range c.Relation.Columns {
		if column.Identity {
			names, values = append(names, column.Name), append(values, string(c.New[i].Text))
		}
	}
	k := t.keys[c.Relation.OID]
	if k.rel != c.Relation {
		if k.condition, err = snapshot.KeyCondition(ctx, t.l.conn, c.Relation.OID, names); err != nil {
			return "", err
		}
		k.rel = c.Relation
		t.keys[c.Relation.OID] = k
	}
	return k.condition(values), nil
}

func versionCondition(c *replication.Change, moved bool) string {
	condition := fmt.Sprintf("t.xmin = '%d'", uint32(c.Txn.XID))
	if moved {
		// Several rows can pass through a key in one transaction, but not before the first statement's row.
		condition += ` AND t.cmin = '0' AND t.xmax = '0'`
	}
	return condition
}

func rowQuery(rel *replication.Relation, columns []int, condition string) string {
	sameTable := fmt.Sprintf(`(t.tableoid = '%[1]d' OR
		'%[1]d'::oid IN (SELECT relid::oid FROM pg_catalog.pg_partition_ancestors(t.tableoid)))`, rel.OID)
	var list []string
	for _, i := range columns {
		list = append(list, "t."+replication.SQLName(rel.Columns[i].Name))
	}
	table := replication.SQLName(rel.Schema, rel.Name)
	return "SELECT " + strings.Join(list, ", ") + " FROM " + table + " t WHERE " + condition + " AND " + sameTable
}

// sameColumn reports whether a name still refers to the column that had it, at index, when a change was written.
// Otherwise it may now be a hidden column. Transactions before oldest had ended by then.
func sameColumn(attributes []replication.Attribute, name string, index int, oldest checkpoint.XID) bool {
	shifted := false // positions in the catalog may differ from those in the change
	for _, a := range attributes {
		shifted = shifted || a.Dropped && a.Changed >= oldest || !a.Dropped && a.Unsent
		if a.Name == name {
			return a.Changed < oldest || index == 0 && !shifted
		}
		if !a.Dropped {
			index--
		}
	}
	return false
}
