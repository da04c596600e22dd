package outbox

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/routing/lookup"
	"github.com/walrelay/walrelay/internal/tablestate/gapstate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// MarkedInserts decides about rows that are inserted with their mark set (outbox[].marked-inserts). It belongs to the
// goroutine of Router and Conn.
type MarkedInserts struct {
	Skip    map[string]bool // by entry
	Router  *router.Router
	Conn    *replication.Conn
	Lookup  *lookup.Lookup
	Members map[string]checkpoint.Member
	WALEnd  checkpoint.LSN         // at the start, when a table that Members lacks begins
	Skipped *prometheus.CounterVec // by table; may be nil
	Logger  zerolog.Logger

	Incidents *gapstate.Inbox

	tables map[uint32]*markedTable
}

// markedTable is the mark in one version of a table.
type markedTable struct {
	Table
	rel    *replication.Relation
	column int // of the mark in rel, or -1

	xid     checkpoint.XID // of the last marked row
	whySent string         // for that transaction; empty if its marked rows are skipped

	sentLog, skippedLog connect.LogLimiter
}

// Skips reports whether a streamed change inserts a marked row that is no event. m may be nil.
func (m *MarkedInserts) Skips(ctx context.Context, c *replication.Change) (bool, error) {
	if m == nil || len(m.Skip) == 0 || c.Op != replication.OpCreate {
		return false, nil
	}
	t, err := m.table(ctx, c)
	if err != nil || t.column < 0 {
		return false, err
	}
	if mark := c.New[t.column]; mark.Kind != replication.ValueText || !t.IsPublished(string(mark.Text)) {
		return false, nil
	}
	if t.xid != c.Txn.XID { // the stream does not show a change of a default
		if t.whySent, err = m.whySend(ctx, t, c.Txn); err != nil {
			return false, err
		}
		t.xid = c.Txn.XID
	}
	m.report(t, c.Txn)
	return t.whySent == "", nil
}

func (m *MarkedInserts) report(t *markedTable, txn *replication.Transaction) {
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

func (m *MarkedInserts) table(ctx context.Context, c *replication.Change) (*markedTable, error) {
	if t := m.tables[c.Relation.OID]; t != nil && t.rel == c.Relation {
		return t, nil
	}
	t := &markedTable{rel: c.Relation, column: -1}
	if entry := m.Router.OutboxEntry(c.Relation); entry != nil {
		// Without a usable mark, no row counts as marked. Whatever needs that mark reports the refusal.
		if err := m.findMark(ctx, t, c.Txn.XID); err != nil && !checkpoint.IsRefusal(err) {
			return nil, err
		}
		t.Entry = entry.Schema + "." + entry.Table
	}
	if m.tables == nil {
		m.tables = map[uint32]*markedTable{}
	}
	m.tables[c.Relation.OID] = t
	return t, nil
}

// findMark sets t.Table and t.column. A column that was renamed or dropped since is not found.
func (m *MarkedInserts) findMark(ctx context.Context, t *markedTable, xid checkpoint.XID) (err error) {
	if _, err := m.Lookup.WaitForDDL(t.rel.OID, xid); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
	defer cancel()
	if t.Table, err = ReadTable(ctx, m.Conn, m.Router, t.rel, Keep); err != nil {
		return err
	}
	t.column = slices.IndexFunc(t.rel.Columns, func(c replication.Column) bool { return c.Name == t.Mark })
	return nil
}

// whySend returns "" only if the entry asks for a skip, and no default can have set the mark in txn.
func (m *MarkedInserts) whySend(ctx context.Context, t *markedTable, txn *replication.Transaction) (string, error) {
	if !glob.Value(m.Skip, t.Entry) {
		return "the outbox entry lacks marked-inserts: skip", nil
	}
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
		return "the mark is only a guess; " + NameTheMark, nil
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
