package snapshot

import (
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// readFiltered reads under the table's conditions. An entry of source.rows only repeats the published filter, which
// follows the rename of a column. So if the entry stops fitting, the read is repeated without it, as the stream
// continues without it. The entry applies again as soon as the table has no published filter.
func (w *reader) readFiltered(o *Order, d *description) error {
	repeatsFilter := !o.Table.Outbox && o.Table.Where != "" && d.filter != ""
	if repeatsFilter && w.outdated[o.Table.OID] == o.Table.Where {
		return w.read(o, d)
	}
	d.where = o.Table.Where
	err := w.read(o, d)
	if repeatsFilter && replication.HasCode(err, replication.CodeUndefinedColumn) {
		w.outdated[o.Table.OID] = o.Table.Where
		return errMoved
	}
	return err
}

// checkCondition has the server parse Order.Where, and fails unless it is a single condition. That of a request comes
// from the checkpoint topic, so no command need have seen it. Reads use the simple protocol, in which a condition could
// otherwise end the read-only transaction and add statements of its own.
//
// Each order is checked, because a condition can change the settings by which the session parses the next one.
func (w *reader) checkCondition(o *Order, at tableRef) error {
	if o.Where == "" {
		return nil
	}
	if strings.ContainsRune(o.Where, 0) { // the protocol cannot carry it, so this is the server's error for such a text
		return w.classify(&pgconn.PgError{
			Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: "22021", Message: "the condition has a NUL character",
		}, o, at, true)
	}
	for _, form := range postgres.ConditionForms() {
		sql := "SELECT 1 FROM " + at.from() + form[0] + o.Where + form[1]
		if _, err := w.conn.PgConn().Prepare(w.ctx, "", sql, nil); err != nil { // this rejects several statements
			return w.classify(err, o, at, true)
		}
	}
	return nil
}
