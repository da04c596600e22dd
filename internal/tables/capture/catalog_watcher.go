package capture

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/partitions"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// CatalogWatcher queries the database for the Coordinator, from another goroutine. It finds out which transactions are
// visible and how the published tables have changed.
type CatalogWatcher struct {
	// OnWaiting must be set. It is called with the transactions that tables wait for, and with nil when the wait ends.
	OnWaiting func(transactions []string)
	// Awaited has a value if a repair waits for the next catalog poll, which should then come early.
	Awaited <-chan struct{}

	open       func(*replication.Conn) Catalog
	selection  *snapshot.Selection
	subscribed []string
	partitions *partitions.Watcher
	renewer    renewer
	blocker    *blocker
	log        zerolog.Logger

	waits      *atomic.Pointer[sharedWaits]     // see Coordinator.waits
	proofs     *atomic.Pointer[membership.View] // see Coordinator.proofs
	members    *membership.Report               // of the last catalog poll
	bounds     map[snapshot.Wait]checkpoint.XID // a wait is over when all lower xids of the database have ended
	listed     []snapshot.Table                 // by the last catalog poll
	listedOIDs []uint32                         // the same, sorted
	locked     []replication.PublishedTable     // left out by the last update of the publications
	settled    bool
	newWait    bool
	waitLogged bool
}

// Poll returns the next update. It must reach Coordinator.Apply, because partitions are reported once.
// source connects to the server that streams, and primary to the one that tables are read from. If catalog is false,
// Poll checks only transactions.
func (cw *CatalogWatcher) Poll(ctx context.Context, source, primary *replication.Conn, catalog bool) (u Update, err error) {
	db, reads := cw.open(source), cw.open(primary)
	proofs := cw.proofs.Load() // first, so that it has no table that is newer than the list
	if catalog {
		if u.tables, err = db.Published(ctx, cw.subscribed); err != nil {
			return u, err
		}
		if u.layouts, err = db.Layouts(ctx, snapshot.OIDs(u.tables)); err != nil {
			return u, err
		}
		u.polled, u.aside, u.locked = true, cw.selection.SetAside(), cw.locked
	}
	shared := cw.waits.Load()
	waits := shared.all
	maps.DeleteFunc(cw.bounds, func(w snapshot.Wait, _ checkpoint.XID) bool { return !slices.Contains(waits, w) })
	if u.Visible, err = reads.Visible(ctx); err != nil {
		return u, err
	}
	if u.Released, u.awaitRenewal, err = cw.checkWaits(ctx, reads, shared, u.Visible); err != nil {
		return u, err
	}
	if u.Renewal, err = cw.renewer.due(ctx, reads); err != nil {
		return u, err
	}
	bound := cw.renewer.bound
	if len(waits) == 0 {
		if err = cw.reportDeferred(ctx, reads, u.Visible); err != nil {
			return u, err
		}
	}
	if catalog {
		// The partitions come last, because their watcher reports each change only once.
		cw.partitions.Saw(u.Visible)
		before := cw.partitions.Clone()
		if u.partitions, err = cw.partitions.Poll(ctx, db.PartitionCatalog(), u.tables); err != nil {
			return u, err
		}
		if err = cw.renewer.partitionsChanged(ctx, reads, u.partitions); err == nil {
			u.members, err = proofs.Poll(ctx, db.MemberCatalog(), u.tables)
		}
		if err == nil {
			err = u.refreshLayouts(ctx, db)
		}
		if err != nil {
			cw.partitions = before // the update is discarded, so the next poll must find its changes again
			return u, err
		}
		cw.members = u.members
		u.uncompared = len(u.tables) > 0 && !cw.partitions.Settled()
		cw.settled = u.members.Unchanged() && len(u.partitions) == 0 && !u.uncompared &&
			slices.Equal(snapshot.OIDs(cw.listed), snapshot.OIDs(u.tables))
		cw.listed, cw.listedOIDs = u.tables, slices.Sorted(slices.Values(snapshot.OIDs(u.tables)))
	}
	if cw.renewer.bound > bound { // the Renewal is too early for a partition that this poll has found
		u.Renewal = Renewal{}
	}
	cw.renewer.requested = cw.renewer.requested || u.Renewal.At > 0
	u.noRenewal = !cw.renewer.requested
	return u, nil
}

// refreshLayouts reads the layouts of the tables that differ from their proofs again, because their DDL may have
// committed during this poll. If only the next one had its layout, a table would be sent twice.
func (u *Update) refreshLayouts(ctx context.Context, db Catalog) error {
	differing := u.members.Differing()
	if len(differing) == 0 {
		return nil
	}
	layouts, err := db.Layouts(ctx, differing)
	maps.Copy(u.layouts, layouts)
	return err
}

// Settled reports whether the last catalog poll has compared all tables, and found them as before.
func (cw *CatalogWatcher) Settled() bool { return cw.settled }

// HasNewWait reports whether the last Poll has begun a wait for running transactions. Most end within milliseconds.
func (cw *CatalogWatcher) HasNewWait() bool { return cw.newWait }

// Listed returns the sorted OIDs of the tables that the last catalog poll found captured.
func (cw *CatalogWatcher) Listed() []uint32 { return cw.listedOIDs }

// Outdated reports whether a member was stored since the last catalog poll began, so that it cannot be repeated.
func (cw *CatalogWatcher) Outdated() bool {
	return cw.members == nil || cw.members.Outdated(cw.proofs.Load())
}

// Repeat makes u, a result of Poll without the catalog, that of a catalog poll. The last one must have been Settled. Up
// to poll, neither the catalog nor the list of tables that are set aside may have changed since.
func (cw *CatalogWatcher) Repeat(u *Update, poll checkpoint.CatalogPoll) {
	u.polled, u.tables, u.aside, u.members = true, cw.listed, cw.selection.SetAside(), cw.members.At(poll)
}

// checkWaits returns the waits whose transactions have all ended. They are released unless a new walsender is due.
func (cw *CatalogWatcher) checkWaits(
	ctx context.Context, db Catalog, waits *sharedWaits, visible snapshot.MVCC,
) (released, awaitRenewal []snapshot.Wait, err error) {
	cw.newWait = false
	ended, err := cw.endedBelow(ctx, db, visible)
	if err != nil {
		return nil, nil, err
	}
	// The bound must not be read earlier: the Merger remembers a table's changes only once the table waits.
	runningBound := sync.OnceValues(func() (checkpoint.XID, error) { return db.RunningBound(ctx) })
	for _, w := range waits.all {
		_, listed := slices.BinarySearch(cw.listedOIDs, w.OID)
		switch bound, known := cw.bounds[w]; {
		case !known && cw.renewer.forAttached && !listed && !cw.partitions.IsRoot(w.OID):
			// Only a catalog poll shows whether it is partitioned, and so needs a new walsender.
		case !known:
			if bound, err = runningBound(); err != nil {
				return nil, nil, err
			}
			cw.bounds[w], cw.newWait = bound, true
			if !waits.keysOnly[w.OID] {
				cw.renewer.tableWaits(w.OID, cw.partitions.IsRoot(w.OID), bound)
			}
		case ended >= bound:
			// A table that the stream introduced also waits for a catalog poll. Otherwise a partition that is
			// attached during its read would go unnoticed.
			if listed && cw.renewer.bound == 0 {
				released = append(released, w)
				cw.renewer.renewed.Delete(w.OID)
			} else if listed {
				awaitRenewal = append(awaitRenewal, w)
			}
		}
	}
	return released, awaitRenewal, nil
}

// endedBelow returns an xid below which the database's transactions have ended. It reports those that the next wait
// is for.
func (cw *CatalogWatcher) endedBelow(ctx context.Context, db Catalog, visible snapshot.MVCC) (checkpoint.XID, error) {
	ended := visible.Xmin
	for _, bound := range slices.Sorted(maps.Values(cw.bounds)) {
		if bound <= ended {
			continue
		}
		_, reached, running, err := db.HorizonReached(ctx, bound)
		if err != nil {
			return 0, err
		}
		if !reached {
			cw.reportWaiting(running)
			return ended, nil
		}
		ended = bound
	}
	if len(cw.bounds) > 0 || !cw.waitLogged { // otherwise reportDeferred decides
		cw.blocker.found(nil, time.Now())
	}
	return ended, nil
}

// reportDeferred reports the transactions that delay a new walsender, and with it a change of partitions.
func (cw *CatalogWatcher) reportDeferred(ctx context.Context, db Catalog, visible snapshot.MVCC) (err error) {
	var running []replication.RunningTransaction
	if len(cw.renewer.trees) > 0 && visible.Xmin < cw.renewer.bound {
		_, _, running, err = db.HorizonReached(ctx, cw.renewer.bound)
	}
	if len(running) > 0 || cw.waitLogged {
		cw.reportWaiting(running)
	}
	return err
}

func (cw *CatalogWatcher) reportWaiting(running []replication.RunningTransaction) {
	var list []string
	for _, t := range running {
		list = append(list, t.String())
	}
	cw.OnWaiting(list)
	cw.blocker.found(running, time.Now())
	if len(list) > 0 && !cw.waitLogged {
		cw.log.Warn().Strs("transactions", list).Msg(logmsg.SnapshotWaits)
	}
	cw.waitLogged = len(list) > 0
}

// TablesAdded must be called after the publications were updated. It notes the tables that a lock has kept out, and
// handles snapshot.mode: never, where the added ones do not wait for a read.
func (cw *CatalogWatcher) TablesAdded(ctx context.Context, conn *replication.Conn, changes replication.Changes) error {
	cw.locked = changes.Locked
	if len(changes.Added) == 0 || !cw.selection.Never {
		return nil
	}
	if err := cw.renewer.tablesAdded(ctx, cw.open(conn)); err != nil {
		return err
	}
	for _, t := range changes.Added {
		cw.log.Warn().Str("table", t.String()).Msg(logmsg.TableStreamedOnly)
	}
	return nil
}
