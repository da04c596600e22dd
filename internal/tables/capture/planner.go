package capture

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/bindings"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// Planner queries the catalog to decide whether and how tables are read. Its fields do not change.
type Planner struct {
	Conn      *replication.Conn
	Selection *snapshot.Selection
	State     *State
	NewRouter func() (*router.Router, error) // returns a router for inspecting outbox tables
	After     connector.AfterPolicies

	DroppedPartitions map[string]string    // source.dropped-partitions
	Placements        *bindings.Placements // of the session's router; nil before that exists

	Mappings *bindings.Mappings // of the outbox tables; may be nil

	EventsWait bool                  // dead-letter.events: wait
	Unclaimed  func(oid uint32) bool // survey.Surveyor.IsUnclaimedOutbox; needed only if events wait
	// Unfinished holds the outboxes that count as not created yet. It may be nil.
	Unfinished *survey.UnfinishedOutboxes
	Spared     outbox.Spared // by the migration that a dry run tries
	// BlockedTopics cannot be used in this session. They are neither refilled nor audited, because the stream would wait
	// for those rows.
	BlockedTopics map[string]error

	Slot         string
	Publications []string // all publications of the connector
	Subscribed   []string // those that the stream subscribes to
	Existing     bool     // publication-mode: existing

	// KeepsSchemaName means that the walsender keeps the former name of a renamed schema.
	KeepsSchemaName bool

	Standby        bool                     // the stream comes from a standby
	StaleWalsender bool                     // see replication.Database.KeepsUnpublished
	SkipsAttached  bool                     // see partitions.Tracker.SkipsAttached
	Checkpoint     checkpoint.Checkpoint    // as loaded
	Creation       *checkpoint.SlotCreation // of the slot; nil except on a first start

	Logger zerolog.Logger

	Scripted        Catalog                      // replaces the database in tests
	ScriptedBacklog func(snapshot.Table) Backlog // replaces the queries about an outbox in tests
}

// queryContext limits a catalog query made from the loop. The stop signal does not cancel it, because the current
// batch must still be delivered.
func queryContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), lookup.Timeout)
}

// PublishedOIDs lists the captured tables of all publications. Call it before the slot is created: a table that is
// added during the creation must wait like any table added later.
func (p *Planner) PublishedOIDs(ctx context.Context) ([]uint32, error) {
	tables, err := p.Selection.Names(ctx, p.Conn, p.Publications)
	if len(tables) == 0 {
		return nil, err
	}
	return snapshot.OIDs(tables), err
}

// FindEmptyOutboxes records in c which outbox tables have no backlog. conn must use the new slot's snapshot.
func (p *Planner) FindEmptyOutboxes(ctx context.Context, conn *replication.Conn, c *checkpoint.SlotCreation) error {
	c.Empty = nil // may be set by a discarded attempt to create the slot
	// A standby's snapshot does not list the running transactions.
	if p.Standby || len(p.Selection.Outboxes) == 0 {
		return nil
	}
	tables, err := p.Selection.Names(ctx, p.Conn, p.Publications)
	if err != nil {
		return err
	}
	unreadable, err := snapshot.Access(ctx, p.Conn, c.Before) // snapshot: none needs no right to read
	if err != nil {
		return err
	}
	for _, t := range tables {
		if !t.Outbox || !c.WasPublished(t.OID) || unreadable[t.OID] != nil {
			continue
		}
		rows, err := replication.HasRows(ctx, conn, t.Schema, t.Name)
		if err != nil {
			// Rows inserted from now on will look like a backlog, and may be refused.
			p.Logger.Warn().Err(err).Str("table", t.String()).
				Msg("cannot determine whether the outbox table was empty when the slot was created")
			return err
		}
		if !rows {
			c.Empty = append(c.Empty, t.OID)
		}
	}
	return nil
}

// VerifyReadable refuses what would make the snapshot fail later. It runs before anything is created. managed is the
// plan for managed publications, and found reports whether the main publication exists.
func (p *Planner) VerifyReadable(ctx context.Context, managed replication.Plan, found bool) error {
	if p.Selection.Never && !slices.ContainsFunc(slices.Collect(maps.Values(p.Checkpoint.Tables)), snapshot.MustFinish) {
		return nil
	}
	if p.Standby && p.Selection.PrimaryDSN == "" {
		return &checkpoint.Refusal{
			What:   "source.dsn is a standby, but snapshots must be read on the primary",
			Risk:   "a standby does not report which transactions a snapshot sees, so rows could be lost or stale",
			Remedy: "set source.primary-dsn, or snapshot.mode: never",
		}
	}
	tables, err := p.planned(ctx, managed, found)
	if err != nil {
		return err
	}
	tables = slices.DeleteFunc(tables, func(t snapshot.Table) bool {
		isSpared := t.Outbox && p.Spared.Has(t.OID)
		return !p.needsRead(t) || p.isUnfinished(t) || isSpared
	})
	refused, err := snapshot.Access(ctx, p.Conn, snapshot.OIDs(tables))
	if err != nil {
		return err
	}
	defer p.outboxesTogether(tables).End()
	var problems []error
	for _, t := range tables {
		switch {
		case refused[t.OID] != nil:
			problems = append(problems, refused[t.OID])
		case t.Outbox && p.progress(t).State == "":
			_, err := p.backlog(ctx, t)
			problems = append(problems, err)
		}
	}
	return errors.Join(problems...)
}

// outboxesTogether is postgres.ReadTogether for the outboxes among tables.
func (p *Planner) outboxesTogether(tables []snapshot.Table) *postgres.Scope {
	if p.Conn == nil { // a script replaces the database
		return nil
	}
	outboxes := slices.DeleteFunc(slices.Clone(tables), func(t snapshot.Table) bool { return !t.Outbox })
	return postgres.ReadTogether(p.Conn, snapshot.OIDs(outboxes))
}

func (p *Planner) isUnfinished(t snapshot.Table) bool { return p.Unfinished.Has(t.OID, t.String()) }

func (p *Planner) needsRead(t snapshot.Table) bool {
	if m := p.Checkpoint.Members[t.String()]; t.Outbox && m.Outbox && checkpoint.HasLeft(m) && m.OID == t.OID {
		return false // an outbox table that returns has no backlog
	}
	progress := p.progress(t)
	if progress.State == checkpoint.TableDone {
		return false
	}
	return p.Selection.Wanted(t) || snapshot.MustFinish(progress)
}

// planned lists the tables that will be published. On a first start they are not published yet.
func (p *Planner) planned(ctx context.Context, managed replication.Plan, found bool) ([]snapshot.Table, error) {
	if p.Existing {
		if !found {
			return nil, nil
		}
		return p.Selection.Published(ctx, p.Conn, p.Publications)
	}
	var tables []snapshot.Table
	for _, t := range slices.Concat(managed.All, managed.Insert) {
		if t.Publisher != "" {
			continue // publishing it makes it readable
		}
		isOutbox := glob.Any(p.Selection.Outboxes, t.String())
		tables = append(tables, snapshot.Table{OID: t.OID, Schema: t.Schema, Name: t.Name, Outbox: isOutbox})
	}
	return tables, nil
}

// describeNew describes a table that the stream sends before a catalog poll has seen it. It reports whether the table
// must be read, which happens once the CatalogWatcher releases it.
func (p *Planner) describeNew(ctx context.Context, rel *replication.Relation) (snapshot.Table, bool, error) {
	t := snapshot.Table{OID: rel.OID, Schema: rel.Schema, Name: rel.Name, Estimate: -1}
	if p.Selection.IsOutbox(rel) {
		return t, false, p.checkNewOutbox(ctx, rel.OID)
	}
	if !p.Selection.Selects(rel.OID, rel.Schema, rel.Name) || !p.Selection.Wanted(t) {
		return t, false, nil
	}
	for _, i := range rel.Key() {
		t.Key = append(t.Key, rel.Columns[i].Name)
	}
	t.HiddenKey = p.Selection.HidesKey(t.String(), t.Key)
	if t.Key == nil {
		t.Whole, t.Key = true, glob.Value(p.Selection.Keys, t.String())
		// Changes of a keyless table are dropped, because its snapshot will contain them. If the table no longer
		// exists there will be no snapshot, so the changes must be sent.
		ctx, cancel := queryContext(ctx)
		defer cancel()
		if exists, err := p.catalog(p.Conn).Exists(ctx, rel.OID); err != nil || !exists {
			return t, false, err
		}
	}
	return t, true, nil
}

// checkNewOutbox is for a known outbox table that was set aside or not published when the session began. It returns
// ErrNewOutbox if the table's backlog must be read now. None of its rows may be sent first: only a session that reads
// the table can separate the backlog from streamed events. A table that was dropped or renamed has no backlog.
func (p *Planner) checkNewOutbox(ctx context.Context, oid uint32) error {
	p.Unfinished.Streamed(oid)
	ctx, cancel := queryContext(ctx)
	defer cancel()
	tables, err := p.catalog(p.Conn).Published(ctx, p.Subscribed)
	if err != nil {
		return err
	}
	for _, t := range tables {
		if t.OID == oid && t.Outbox && p.Selection.Wanted(t) {
			return ErrNewOutbox
		}
	}
	return nil
}
