package outbox

import (
	"context"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
)

// anyZone exceeds the offset of every time zone.
const anyZone = 24 * time.Hour

// A real mark is a time between realMarksFrom and the commit. Any other time stands for NULL, such as year 1 or 9999.
var realMarksFrom = time.Date(2000, 1, 2, 0, 0, 0, 0, time.UTC)

func (t *insertedTable) isMarked(c *replication.Change) bool {
	return t.column >= 0 && c.New[t.column].Kind == replication.ValueText && t.IsPublished(string(c.New[t.column].Text))
}

// hasPlaceholder reports whether the mark of a marked row is a time at which nothing can have been published.
func (t *insertedTable) hasPlaceholder(c *replication.Change) bool {
	if t.Values != nil {
		return false
	}
	at, ok := ParseTime(string(c.New[t.column].Text))
	return !ok || at.Before(realMarksFrom) || at.Sub(c.Txn.CommitTime) > anyZone
}

// skipsMarked reports whether marked-inserts: skip applies to the marked rows of txn.
func (m *Inserts) skipsMarked(ctx context.Context, t *insertedTable, txn *replication.Transaction) (_ bool, err error) {
	if t.xid != txn.XID { // the stream does not show a change of a default
		if t.whySent, err = m.whySend(ctx, t, txn); err != nil {
			return false, err
		}
		t.xid = txn.XID
	}
	m.report(t, txn)
	return t.whySent == "", nil
}

// isSureOfMark reports whether the mark means published. Otherwise it warns that the marked rows of txn are sent.
func (m *Inserts) isSureOfMark(ctx context.Context, t *insertedTable, txn *replication.Transaction) (bool, error) {
	if t.IsGuess() && t.xid == 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
		defer cancel()
		column, found, err := readMarkColumn(ctx, m.Conn, t.OID, t.Mark)
		if err != nil {
			return false, err
		}
		if t.xid = txn.XID; found && column.doubt(t.layout, t.Values) != "" {
			t.whySent = onlyAGuess
		}
	}
	if t.whySent != "" {
		m.report(t, txn)
	}
	return t.whySent == "", nil
}

const onlyAGuess = "the mark is only a guess; " + NameTheMark

func (m *Inserts) report(t *insertedTable, txn *replication.Transaction) {
	if t.whySent != "" {
		if t.sentLog.Allow(time.Now()) {
			m.Logger.Warn().Str("table", t.Entry).Stringer("commit_lsn", txn.CommitLSN).Str("why", t.whySent).
				Msg("sending outbox rows that were inserted already marked; if they are copies, their events repeat")
			m.Incidents.Report(gapstate.Incident{
				ID: "marked-inserts-sent", Table: t.Entry,
				Text: fmt.Sprintf("rows that were inserted into outbox %s already marked were sent, from %s on, because %s",
					t.Entry, txn.CommitLSN, t.whySent),
				Remedy: "if they are copies, check that the consumers discard events whose id they know",
			})
		}
		return
	}
	if m.Skipped != nil {
		m.Skipped.WithLabelValues(t.Entry).Inc()
	}
	if t.skippedLog.Allow(time.Now()) {
		m.Logger.Warn().Str("table", t.Entry).Stringer("commit_lsn", txn.CommitLSN).
			Str("hint", "if they are new events, set marked-inserts: send, and send them with: "+
				advise.ReplayChosenRows(t.String())).
			Msg("skipping outbox rows that were inserted already marked")
	}
}

// findMark sets t.Table and t.column.
func (m *Inserts) findMark(ctx context.Context, t *insertedTable, xid checkpoint.XID) (err error) {
	if _, err := m.Lookup.WaitForDDL(t.rel.OID, xid); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
	defer cancel()
	if t.Table, err = ReadTable(ctx, m.Conn, m.Router, t.rel, connector.AfterKeep); err != nil {
		return err
	}
	t.column = t.columnOf(t.Mark)
	return nil
}

// whySend returns "" only if no default can have set the mark in txn.
func (m *Inserts) whySend(ctx context.Context, t *insertedTable, txn *replication.Transaction) (string, error) {
	const doubt = "a default may have set the mark: its column has one, or was altered since"
	if visible, err := m.Lookup.WaitForDDL(t.OID, txn.XID); err != nil || !visible {
		return doubt, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
	defer cancel()
	column, found, err := readMarkColumn(ctx, m.Conn, t.OID, t.Mark)
	if err != nil || !found || t.mayDefaultToMark(&column) {
		return doubt, err
	}
	if t.IsGuess() && column.doubt(t.layout, t.Values) != "" {
		return onlyAGuess, nil
	}
	// The GRANT UPDATE for a new table alters the column too, and may follow the copied rows.
	began := m.WALEnd
	if member := m.Members[t.Entry]; member.OID == t.OID && member.Began.LSN != 0 {
		began = member.Began.LSN
	}
	if txn.CommitLSN < began {
		return "", nil
	}
	if altered, err := t.markAlteredAfter(ctx, m.Conn, txn.XID); err != nil || altered {
		return doubt, err
	}
	return "", nil
}

func (t *Table) mayDefaultToMark(c *markColumn) bool {
	if c.initial == "" {
		return c.domainDefault
	}
	value, isConstant := c.newValue()
	return !isConstant || t.IsPublished(value)
}

// markAlteredAfter reports whether a later transaction has altered the mark column, as SET DEFAULT and DROP DEFAULT do.
func (t *Table) markAlteredAfter(ctx context.Context, conn *replication.Conn, xid checkpoint.XID) (is bool, err error) {
	err = conn.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = $1 AND attname = $2
                  AND pg_catalog.age(xmin) BETWEEN 0 AND pg_catalog.age($3::pg_catalog.xid) - 1)`,
		t.OID, t.Mark, uint32(xid)).Scan(&is)
	if err != nil {
		return false, fmt.Errorf("look up when the mark column of %s was altered: %w", t, err)
	}
	return is, nil
}
