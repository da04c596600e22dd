package outbox

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lookup"
)

// Inserts decides which streamed inserts into an outbox are no events, because they are copies, and gives the others
// their committed values. It belongs to the goroutine of Router and Conn.
type Inserts struct {
	Skip    map[string]bool // by entry: marked-inserts is skip
	Router  *router.Router
	Conn    *replication.Conn
	Lookup  *lookup.Lookup
	Members map[string]checkpoint.Member
	WALEnd  checkpoint.LSN         // at the start, when a table that Members lacks begins
	Skipped *prometheus.CounterVec // by table; may be nil
	Logger  zerolog.Logger

	Preview   *replication.Previewer // lets one query read the rows of many inserts
	Pending   *Pending               // keeps the warnings about changed rows; may be nil
	Incidents *gapstate.Inbox
	// Questions is nil for WAL that is read again. Members then has the answers.
	Questions *Questions

	tables  map[uint32]*insertedTable
	leftOut map[uint32][]checkpoint.LeftOut // that of Members, by OID, because a table may have been renamed since

	rows        insertedRows
	samplesFrom time.Time
	payload     Payload
}

// Fate is what becomes of an insert.
type Fate uint8

// The fates.
const (
	Sent        Fate = iota
	SkippedMark      // by marked-inserts: skip
	LeftOut          // by the operator's answer
)

// insertedTable is one version of a table. Its Entry is empty unless it is an outbox.
type insertedTable struct {
	Table
	rel    *replication.Relation
	column int // of the mark in rel, or -1
	rewrites

	xid     checkpoint.XID // of the last marked row
	whySent string         // for that transaction; empty if its mark is the writer's

	sentLog, skippedLog connect.LogLimiter
}

// Decide returns the fate of a streamed change, or a *undelivered.WaitError. It may change the values of an event. m
// may be nil.
func (m *Inserts) Decide(ctx context.Context, c *replication.Change) (Fate, error) {
	if m == nil || len(m.Skip) == 0 || c.Op != replication.OpCreate {
		return Sent, nil
	}
	m.payload = Committed
	t, err := m.table(ctx, c)
	if err != nil || t.Entry == "" {
		return Sent, err
	}
	fate, err := m.fateOf(ctx, t, c)
	if fate != Sent || err != nil {
		return fate, err
	}
	return Sent, m.fill(ctx, t, c)
}

func (m *Inserts) fateOf(ctx context.Context, t *insertedTable, c *replication.Change) (Fate, error) {
	marked := t.isMarked(c)
	if marked && glob.Value(m.Skip, t.Entry) {
		skip, err := m.skipsMarked(ctx, t, c.Txn)
		if err != nil {
			return Sent, err
		}
		if m.Questions.skipped(t, c, skip); skip {
			return SkippedMark, nil
		}
		marked = false
	}
	marked = marked && !t.hasPlaceholder(c)
	if m.Questions != nil {
		return m.ask(ctx, t, c, marked)
	}
	if m.wasLeftOut(c, marked) {
		return LeftOut, nil
	}
	return Sent, nil
}

func (m *Inserts) wasLeftOut(c *replication.Change, marked bool) bool {
	if m.leftOut == nil {
		m.leftOut = map[uint32][]checkpoint.LeftOut{}
		for _, member := range m.Members {
			for _, rows := range member.LeftOut {
				m.leftOut[rows.OID] = append(m.leftOut[rows.OID], rows)
			}
		}
	}
	return slices.ContainsFunc(m.leftOut[c.Relation.OID], func(rows checkpoint.LeftOut) bool {
		isOfKind := marked || !rows.Marked
		return isOfKind && rows.Has(changeID(c))
	})
}

func changeID(c *replication.Change) checkpoint.ChangeID {
	return checkpoint.ChangeID{CommitLSN: c.Txn.CommitLSN, Seq: c.Seq}
}

func (m *Inserts) table(ctx context.Context, c *replication.Change) (*insertedTable, error) {
	if t := m.tables[c.Relation.OID]; t != nil && t.rel == c.Relation {
		return t, nil
	}
	t := &insertedTable{rel: c.Relation, column: -1}
	if entry := m.Router.OutboxEntry(c.Relation); entry != nil {
		// Without a usable mark, no row counts as marked. Whatever needs that mark reports the refusal.
		if err := m.findMark(ctx, t, c.Txn.XID); err != nil && !checkpoint.IsRefusal(err) {
			return nil, err
		}
		t.Entry = entry.Schema + "." + entry.Table
		earlier := cmp.Or(m.tables[c.Relation.OID], t)
		t.readsAll = m.Members[t.Entry].ChangesRows || earlier.readsAll
	}
	if m.tables == nil {
		m.tables, m.rows.m = map[uint32]*insertedTable{}, m
	}
	m.tables[c.Relation.OID] = t
	return t, nil
}

// columnOf returns the index of a column in the rows, or -1. One that was renamed or dropped since is not found.
func (t *insertedTable) columnOf(name string) int {
	return slices.IndexFunc(t.rel.Columns, func(c replication.Column) bool { return c.Name == name })
}
