package capture

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/snapshot"
)

// ErrRenewWalsender ends a session, so that a new walsender sees the tables that were added to a publication.
var ErrRenewWalsender = errors.New("starting a new walsender: " +
	"this PostgreSQL release may keep skipping a table that was added to the publication or attached")

// Renewal asks for a new walsender once the slot has reached At. The zero value asks for nothing.
type Renewal struct {
	At     checkpoint.LSN
	tables []uint32
	trees  map[uint32]checkpoint.Tree
}

// AwaitsRenewal reports whether a new walsender is requested.
func (g *Coordinator) AwaitsRenewal() bool {
	return g.renewal.At > 0 || g.detector.SchemaOutdatedAt() > 0
}

// CheckRenewal returns ErrRenewWalsender if a renewal is due at the confirmed LSN. The session must then end.
func (g *Coordinator) CheckRenewal(confirmed checkpoint.LSN) error {
	if at := g.detector.SchemaOutdatedAt(); at > 0 && confirmed >= at {
		return fmt.Errorf("%w, or keep the former name of a schema", ErrRenewWalsender)
	}
	if g.renewal.At == 0 || confirmed < g.renewal.At {
		return nil
	}
	unstored := g.partitions.AwaitsStream() || g.members.Dirty()
	if len(g.renewal.trees) > 0 && unstored {
		return nil // the next session would not find the loss of a partition that is newer than the stored tree
	}
	for _, oid := range g.renewal.tables {
		if p, _ := g.merger.Known(oid); p.State == checkpoint.TableWaiting || g.repairs.Waits(oid) {
			g.o.State.renewed.Store(oid, true) // see releaseBeforeRenewal
		}
	}
	for root, tree := range g.renewal.trees {
		g.o.State.renewed.trees.Store(root, tree)
	}
	return ErrRenewWalsender
}

// releaseBeforeRenewal returns the waits of the outboxes that hold the slot back. The renewal waits for the slot, so
// they must be read first. The stream has had their events, but an old walsender may still skip a partition, or lose
// the table again before the transactions have ended.
func (r *roster) releaseBeforeRenewal(waits []snapshot.Wait, received checkpoint.LSN) (released []snapshot.Wait) {
	for _, w := range waits {
		t, holds := r.merger.HoldsBack(w)
		if !holds {
			continue
		}
		if r.o.Planner.StaleWalsender && !r.o.State.renewed.contains(w.OID) {
			r.members.Outboxes.ReportStaleWalsender(t, received)
		}
		r.o.State.renewed.Delete(w.OID)
		released = append(released, w)
	}
	return released
}

// renewer decides when to ask for a new walsender, on releases that need one (Database.KeepsUnpublished).
//
// An added table is read only by the next session, so its rows include whatever the old walsender skipped. The new
// walsender must start after all transactions that were running when the table was added. Otherwise it would cache the
// same stale state.
type renewer struct {
	needed bool
	// forAttached means that a partition that is attached or detached needs one too.
	forAttached bool
	renewed     *renewedTables

	bound     checkpoint.XID // those transactions have lower xids; 0 if no table was added
	tables    []uint32
	trees     map[uint32]checkpoint.Tree // of the tables whose changes are deferred, by root
	requested bool
}

// tableWaits records a table that waits to be read. bound was read after the table was added.
func (r *renewer) tableWaits(oid uint32, partitioned bool, bound checkpoint.XID) {
	maySkipLeaf := r.forAttached && partitioned
	maySkip := r.needed || maySkipLeaf
	if maySkip && !r.renewed.contains(oid) {
		r.bound = max(r.bound, bound)
		r.tables = append(r.tables, oid)
	}
}

// tablesAdded records that tables were added that will not be read.
func (r *renewer) tablesAdded(ctx context.Context, db Catalog) error {
	if !r.needed {
		return nil
	}
	return r.request(ctx, db)
}

// partitionsChanged asks for a new walsender if a partition was attached or detached, and defers that change and the
// table's later ones. The checkpoint keeps the old tree, so every session finds them again, also after a kill. Only
// one whose walsender is new enough acts on them, and it sees what the old walsender has skipped.
func (r *renewer) partitionsChanged(ctx context.Context, db Catalog, changes []partitions.Change) error {
	for i, c := range changes {
		_, deferred := r.trees[c.Root]
		if r.forAttached && c.Moves && !r.renewed.covers(c) {
			if err := r.request(ctx, db); err != nil {
				return err
			}
			deferred = true
		}
		if deferred {
			r.trees[c.Root], changes[i].Deferred = c.Tree, true
		}
	}
	return nil
}

func (r *renewer) request(ctx context.Context, db Catalog) error {
	bound, err := db.RunningBound(ctx)
	r.bound, r.requested = max(r.bound, bound), false
	return err
}

// due returns the Renewal after the transactions have ended, unless it was already requested.
func (r *renewer) due(ctx context.Context, db Catalog) (Renewal, error) {
	if r.bound == 0 || r.requested {
		return Renewal{}, nil
	}
	at, reached, _, err := db.HorizonReached(ctx, r.bound)
	if err != nil || !reached {
		return Renewal{}, err
	}
	return Renewal{At: at, tables: slices.Clone(r.tables), trees: maps.Clone(r.trees)}, nil
}

// renewedTables is the set of tables for which a new walsender was started. A table stays in it until its read may
// start, even across later renewals. Otherwise each waiting table would ask for yet another walsender.
type renewedTables struct {
	sync.Map
	// trees has the partitions of each table as they were before the last renewal.
	trees sync.Map
}

// covers reports whether a new walsender was started after a change.
func (r *renewedTables) covers(c partitions.Change) bool {
	tree, ok := r.trees.Load(c.Root)
	return ok && maps.EqualFunc(tree.(checkpoint.Tree), c.Tree, func(a, b checkpoint.Part) bool { return a.Link == b.Link })
}

func (r *renewedTables) contains(oid uint32) bool {
	_, ok := r.Load(oid)
	return ok
}
