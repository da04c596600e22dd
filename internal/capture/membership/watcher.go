package membership

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
	"github.com/walrelay/walrelay/snapshot/plan"
)

// Watcher compares how the captured tables are published with the previous catalog poll. Only one goroutine may use it
// at a time.
type Watcher struct {
	rules      Rules
	known      map[string]checkpoint.Member // by schema.table, from the previous poll or the checkpoint
	lastPoll   checkpoint.CatalogPoll
	deferrable map[uint32][]string // of the last Report
}

// NewWatcher returns a Watcher that starts from a copy of the Tracker's members.
func (m *Tracker) NewWatcher(rules Rules) *Watcher {
	m.rules = rules
	return &Watcher{rules: rules, known: maps.Clone(m.known), lastPoll: m.cleanPoll}
}

// Report is the result of a poll.
type Report struct {
	poll     checkpoint.CatalogPoll
	changes  []change
	complete bool // no table was locked
	// deferrable is the result of deferrableKeys.
	deferrable map[uint32][]string
}

// change is a table that is published differently than before.
type change struct {
	table  string
	member checkpoint.Member
	// difference is the reason to re-read the table, or DifferenceNone.
	difference replication.Difference
	since      checkpoint.CatalogPoll // the last poll before the difference
	// walEnd is the end of WAL at the poll. What the stream sends before it may be older than the difference.
	walEnd checkpoint.LSN
	// pollAfter delays the re-read until a catalog poll at or after this LSN has found the table.
	pollAfter checkpoint.LSN
	notBefore time.Time // see Tracker.postpone
	// unrecoverable means that the session's start could not determine which rows of an outbox table were sent.
	unrecoverable bool
	// recovering means that this session reads the missed events. A later change of the table resets it.
	recovering bool
	// rewrite is the 32-bit xid of a truncate that would explain the table's new file, or 0.
	rewrite uint32
}

// Poll returns the changes since the previous poll, each only once. tables must list all captured tables.
func (w *Watcher) Poll(ctx context.Context, db Catalog, tables []snapshot.Table) (*Report, error) {
	var implied map[uint32][]string
	if w.rules.debezium {
		var err error
		if implied, err = db.ImpliedKeys(ctx, plan.OIDs(tables)); err != nil {
			return nil, err
		}
	}
	m, err := db.Members(ctx, plan.OIDs(tables))
	if err != nil {
		return nil, err
	}
	indexes, err := db.DeferrableIndexes(ctx)
	if err != nil {
		return nil, err
	}
	r := &Report{poll: m.Poll}
	if r.complete, err = w.compare(ctx, db, r, m.List, implied, tables); err != nil {
		return nil, err
	}
	if !r.complete { // the next poll compares the locked tables with the same earlier one
		r.poll = w.lastPoll
	}
	for _, c := range r.changes {
		w.known[c.table] = c.member
	}
	r.deferrable = w.deferrableKeys(indexes)
	w.lastPoll, w.deferrable = r.poll, r.deferrable
	return r, nil
}

// Unchanged reports whether the poll has compared all tables and found no change.
func (r *Report) Unchanged() bool { return r.complete && len(r.changes) == 0 }

// Repeat returns the Report of a later poll, if the catalog has not changed since one that was Unchanged.
func (w *Watcher) Repeat(poll checkpoint.CatalogPoll) *Report {
	w.lastPoll = poll
	return &Report{poll: poll, complete: true, deferrable: w.deferrable}
}

// compare adds the changes to r. complete is false if a table was locked.
func (w *Watcher) compare(
	ctx context.Context, db Catalog, r *Report,
	list map[uint32]checkpoint.Member, implied map[uint32][]string, tables []snapshot.Table,
) (complete bool, err error) {
	complete = true
	present := make(map[string]bool, len(tables))
	names := make(map[uint32]string, len(w.known))
	for table, m := range w.known {
		if m.Left == nil || names[m.OID] == "" && !m.Outbox { // the stream ends a membership when it sees another name
			names[m.OID] = table
		}
	}
	for _, t := range tables {
		now, ok := list[t.OID]
		if !ok || now.Entries == nil {
			continue // removed concurrently
		}
		present[t.String()], now.Implied = true, implied[t.OID]
		key := glob.Value(w.rules.keys, t.String())
		c, err := w.compareTable(ctx, db, t.String(), names[t.OID], now.As(t.Outbox, key))
		if replication.IsLocked(err) {
			complete = false
			continue
		}
		if err != nil {
			return false, err
		}
		if c != nil {
			r.changes = append(r.changes, *c)
		}
	}
	for table, m := range w.known {
		if m.Left == nil && !present[table] {
			m.Left = &checkpoint.CatalogPoll{LSN: w.lastPoll.LSN, At: w.lastPoll.At, Horizon: w.lastPoll.Horizon}
			r.changes = append(r.changes, change{table: table, member: m})
		}
	}
	if len(r.changes) == 0 {
		return complete, nil
	}
	walEnd, err := db.WALEnd(ctx)
	for i := range r.changes {
		r.changes[i].walEnd = walEnd
	}
	return complete, err
}

// compareTable returns the change of one table, or nil if there is none.
func (w *Watcher) compareTable(
	ctx context.Context, db Catalog, table, oldName string, now checkpoint.Member,
) (*change, error) {
	c := &change{table: table, member: now, since: w.lastPoll}
	old, known := w.known[table]
	renamed := !known
	if renamed {
		if old, known = w.known[oldName]; !known {
			return c, nil
		}
	}
	if old.Left != nil {
		c.since = *old.Left
	}
	var err error
	if c.difference, c.rewrite, err = w.rules.judge(ctx, db, old, now, w.lastPoll); err != nil {
		return nil, err
	}
	if renamed && !now.Outbox && !w.rules.sameTopic(oldName, table) {
		c.difference, c.rewrite = differenceName, 0
	} else if renamed && !now.Outbox && w.rules.typedKeys && len(now.Key)+len(now.Implied) > 0 {
		c.difference, c.rewrite = replication.DifferenceKey, 0 // the schema of a key has the name of its table
	}
	if (c.difference == replication.DifferenceNone || inDoubt(c.difference)) && old.OID == now.OID {
		c.member.Columns, _ = replication.MergeColumns(old.Columns, now.Columns)
	}
	if len(old.Unlogged) > 0 {
		// The gap began at an unknown time. The horizon still covers its rows, because SET LOGGED rewrites them.
		c.since = checkpoint.CatalogPoll{Horizon: c.since.Horizon}
	}
	if c.difference == replication.DifferenceNone && sameMember(old, c.member) && w.known[table].OID == now.OID {
		return nil, nil
	}
	return c, nil
}

func sameMember(a, b checkpoint.Member) bool {
	return a.OID == b.OID && a.Outbox == b.Outbox && a.Constraint == b.Constraint && a.File == b.File &&
		a.Columns == b.Columns && a.Types == b.Types &&
		slices.Equal(a.Enums, b.Enums) && slices.Equal(a.Unlogged, b.Unlogged) &&
		(a.Left == nil) == (b.Left == nil) && slices.Equal(a.Key, b.Key) && slices.Equal(a.Entries, b.Entries) &&
		slices.Equal(a.Implied, b.Implied)
}
