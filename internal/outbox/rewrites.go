package outbox

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// This file gives an insert the values that its transaction has committed, which the stream lacks after an UPDATE. See
// "Rows that change after their insert" in DESIGN.md.

// sampleInterval is the minimum time between the commits of two samples of a table. Apart from the first sample of each
// table, they take at most 1/pendingShare of the time.
const sampleInterval = 2 * time.Second

// Payload says what is known about the payload of an event.
type Payload uint8

// The states of a payload. The last two are for an empty one whose row is gone.
const (
	Committed        Payload = iota
	MayBePlaceholder         // it may have been meant, as for a tombstone
	Placeholder              // the application is known to change its rows
)

// LastPayload describes the event of the last Decide.
func (m *Inserts) LastPayload() Payload { return m.payload }

// rewrites is what Inserts knows about the rows of one version of an outbox.
type rewrites struct {
	uses    map[string][]string // see router.Router.EventUses
	payload int                 // the index of that column, or -1
	query   rowQuery

	readsAll    bool      // the application changes rows in their own transaction
	sampled     time.Time // the commit time of the last sample
	deniedUntil time.Time
}

// isEmpty reports whether a value may be a placeholder: NULL, or nothing or {} as text, JSON or bytea.
func isEmpty(v replication.Value) bool {
	switch string(v.Text) {
	case "", "{}", "null", `""`, `\x`, `\x7b7d`:
		return true
	}
	return false
}

func (r *rewrites) lacksPayload(row replication.Tuple) bool {
	return r.payload >= 0 && isEmpty(row[r.payload])
}

// needsRow reports whether an insert must not be sent without a read of its row.
func (r *rewrites) needsRow(c *replication.Change) bool { return r.readsAll || r.lacksPayload(c.New) }

// fill replaces the values of an insert that is an event, if its row shows that they are not the committed ones.
func (m *Inserts) fill(ctx context.Context, t *insertedTable, c *replication.Change) error {
	if t.uses == nil && !m.findUses(t, c) {
		return nil
	}
	if !t.needsRow(c) {
		return m.sample(ctx, t, c)
	}
	if time.Now().Before(t.deniedUntil) {
		return nil
	}
	row, err := m.rows.read(ctx, t, c)
	switch {
	case replication.HasCode(err, replication.CodeInsufficientPrivilege):
		t.deniedUntil = time.Now().Add(sampleInterval)
		m.warnRewritten(t, fmt.Sprintf("events of outbox %s may lack a payload that was filled after their insert, "+
			"because the role may not read its rows", t.Entry), "grant SELECT on it, without row-level security")
	case err != nil:
		return fmt.Errorf("read the row of an event of %s: %w", t.Entry, err)
	case row != nil:
		m.compare(t, c, row)
	case t.lacksPayload(c.New) && t.readsAll:
		m.payload = Placeholder
	case t.lacksPayload(c.New):
		m.payload = MayBePlaceholder
	}
	return nil
}

// findUses reports false if the entry does not fit the row. The router reports that.
func (m *Inserts) findUses(t *insertedTable, c *replication.Change) bool {
	t.uses = m.Router.EventUses(c)
	t.payload = t.columnUsedAs("payload")
	return t.uses != nil
}

func (t *insertedTable) columnUsedAs(role string) int {
	return slices.IndexFunc(t.rel.Columns, func(c replication.Column) bool { return isUsedAs(t.uses[c.Name], role) })
}

// sample compares a few inserts with their rows. It reads the clock only for those, which saves 2% of the CPU time.
func (m *Inserts) sample(ctx context.Context, t *insertedTable, c *replication.Change) error {
	isFirst := t.sampled.IsZero()
	if !isFirst && c.Txn.CommitTime.Sub(t.sampled) < sampleInterval {
		return nil
	}
	t.sampled = c.Txn.CommitTime
	began := time.Now()
	isPaused := !isFirst && began.Before(m.samplesFrom)
	if isPaused || slices.ContainsFunc(c.New, func(v replication.Value) bool { return memlimit.IsCut(v.Text) }) {
		return nil
	}
	row, err := m.rows.sample(ctx, t, c)
	m.samplesFrom = began.Add(pendingShare * time.Since(began))
	switch {
	case err != nil && m.Conn.IsClosed():
		return fmt.Errorf("compare an event of %s with its row: %w", t.Entry, err)
	case err != nil: // the table is locked, or may not be read
		m.Logger.Debug().Err(err).Str("table", t.Entry).Msg("cannot compare an event with its row")
	case row != nil:
		m.compare(t, c, row)
	}
	return nil
}

// compare gives an insert the values of its row, unless a later transaction may have changed a full payload.
func (m *Inserts) compare(t *insertedTable, c *replication.Change, row *storedRow) {
	// A savepoint has another id, like a later transaction.
	isOwn := row.xmin == strconv.FormatUint(uint64(uint32(c.Txn.XID)), 10)
	changed := slices.DeleteFunc(slices.Clone(t.query.columns), func(at int) bool {
		return row.values[at].Kind == c.New[at].Kind && bytes.Equal(row.values[at].Text, c.New[at].Text)
	})
	if len(changed) == 0 || t.isOtherRow(c, changed, isOwn) {
		return
	}
	wasFilled := t.lacksPayload(c.New) && slices.Contains(changed, t.payload) && !t.lacksPayload(row.values)
	// In WAL that is read again, the mark has replaced the xmin that showed the change at the first delivery.
	markHidesXmin := t.readsAll && slices.Contains(changed, t.column)
	for _, at := range changed {
		name := t.rel.Columns[at].Name
		selectsRows := isUsedAs(t.uses[name], "where") && at != t.payload
		showsState := at == t.column || selectsRows
		switch {
		case isOwn, wasFilled && !showsState:
			c.New[at] = row.values[at]
		case row.values[at].Kind == replication.ValueNull: // a relay may clear the payload of a sent row
		case markHidesXmin && !showsState:
			c.New[at] = row.values[at]
		case isUsedAs(t.uses[name], "payload", "type", "aggregate_type", "aggregate_id", "partition_key", "key",
			"topic", "route"):
			m.warnRewritten(t, fmt.Sprintf("column %q of a row of outbox %s was changed in a later transaction or a "+
				"savepoint; the event has the inserted value, and the change is not sent", name, t.Entry), insertOnce)
		}
	}
	if !isOwn && !wasFilled {
		return
	}
	t.readsAll = true
	if m.Questions != nil {
		m.Questions.State.SetChangesRows(t.Entry)
	}
}

// isOtherRow reports whether the changed columns show that a later row has reused the key of an insert.
func (t *insertedTable) isOtherRow(c *replication.Change, changed []int, isOwn bool) bool {
	return slices.ContainsFunc(changed, func(at int) bool {
		name := t.rel.Columns[at].Name
		isEventID := at != t.payload && isUsedAs(t.uses[name], "id")
		isLater := !isOwn && name == t.Created
		identifiesRow := isEventID || isLater
		return identifiesRow && !isEmpty(c.New[at])
	})
}

func (m *Inserts) warnRewritten(t *insertedTable, text, remedy string) {
	if m.Pending == nil {
		return
	}
	w := problem.ID("outbox-rows-rewritten").About(t.Entry, text)
	w.Remedy = remedy + "; a restart ends this warning"
	m.Pending.addRewritten(w, m.Logger)
}
