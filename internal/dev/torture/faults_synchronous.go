package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// synchronousFaults are not drawn. Each world with a synchronous standby gets each of them once.
func synchronousFaults() []fault {
	promoted := slotLoss{lose: promoteSyncStandby, needsWitness: true}
	return []fault{
		{name: "sync-standby-lags", do: delaySyncStandby, fits: canHaveSyncStandby},
		{name: "sync-standby-fails", do: crashSyncStandby, fits: canHaveSyncStandby},
		{name: "sync-standby-promoted", do: promoted.inject, fits: canHaveSyncStandby},
	}
}

// besideSyncStandby returns the faults that leave such a standby able to follow. The last release would replace it.
func besideSyncStandby(faults []fault) []fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return slices.Contains([]string{
			"postgres-promotion", "postgres-failover", "postgres-restore", "slot-lost-in-promotion", "slot-invalidated",
			upgradeFault,
		}, f.name)
	})
}

func delaySyncStandby(w *world, d dice) bool {
	link := w.synchronous.link
	return w.interruptSyncStandby(d, func() { link.Hold(harness.Both) }, link.Release)
}

func crashSyncStandby(w *world, d dice) bool {
	standby := w.synchronous.server
	return w.interruptSyncStandby(d, func() { w.must(standby.Quit()) }, func() {
		// Among the walsenders that match *, the server prefers the one in its first place. Let that be walrelay's.
		w.db.proxy.Cut()
		w.wait(patience, func() bool {
			return w.value("SELECT count(*) FROM pg_stat_replication WHERE usename = 'walrelay'") != "0"
		})
		w.must(standby.Restart(w.ctx, nil))
	})
}

// interruptSyncStandby lets commits wait between stop and resume. None may return before resume.
func (w *world) interruptSyncStandby(d dice, stop, resume func()) bool {
	commits := w.commitWithoutStandby(d, stop)
	for _, c := range commits {
		if c.returned() {
			w.fail("commit-lost", "%s has returned without the standby, so a failover would lose it", c.what)
		}
	}
	resume()
	for _, c := range commits {
		w.await("the end of "+c.what, c.returned)
		if <-c.done; c.err != nil {
			w.fail("application", "%v, in %s", c.err, c.what)
		}
	}
	struck := w.catchUp()
	w.setStandbyNames(w.spec.Synchronous)
	return struck
}

// commitWithoutStandby stops the standby, and commits in both databases. It gives walrelay the time and the occasion to
// release or deliver those commits. Until the standby is back, the world must not commit or call quietly.
func (w *world) commitWithoutStandby(d dice, stop func()) []*pendingCommit {
	var other, own *pendingCommit
	if !w.catchUp() {
		return nil
	}
	w.quietly(func() {
		if d.chance(80) { // otherwise a mark or a read mostly holds the slot back, and so protects the commits
			w.waitConfirmed(w.lsn("pg_current_wal_flush_lsn"))
		}
		stop()
		other = w.startCommit("the commit in another database",
			&session{db: w.db, user: pgserver.Superuser, database: otherDatabase}, "INSERT INTO ledger DEFAULT VALUES")
		if w.spec.Synchronous == standbyName && d.chance(60) {
			w.setStandbyNames("*")
		}
		// The stream passes it, unless a mark of walrelay's own waits before it.
		w.wait(patience/2, func() bool { return w.passed(other.end - 1) })
		own = w.startCommit("the transfer", &session{db: w.db, user: "app"}, w.transfer(d))
	})
	switch w.write(2); d.IntN(4) {
	case 0:
		w.killAll()
		w.replenish()
	case 1:
		w.db.proxy.Cut()
	}
	if w.wait(3*time.Second, func() bool { return w.passed(own.end - 1) }) && !own.returned() {
		w.fail("overtaken", "walrelay has passed %s, while a transfer before it waits for the standby", own.end)
	}
	return []*pendingCommit{other, own}
}

// waitConfirmed gives the slot some time to reach lsn.
func (w *world) waitConfirmed(lsn checkpoint.LSN) {
	sql := fmt.Sprintf("SELECT confirmed_flush_lsn >= '%s' FROM pg_replication_slots WHERE slot_name = '%s'", lsn, w.slot())
	w.wait(patience, func() bool { return w.value(sql) == "t" })
}

// pendingCommit is a transaction that runs in the background.
type pendingCommit struct {
	what string
	end  checkpoint.LSN // at or after the commit's
	done chan struct{}
	err  error // set before done is closed
}

func (c *pendingCommit) returned() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// startCommit returns once the commit of sql waits for a standby, or has returned. It closes the session.
func (w *world) startCommit(what string, s *session, sql string) *pendingCommit {
	c := &pendingCommit{what: what, done: make(chan struct{})}
	name := fmt.Sprint("commit ", w.unique())
	go func() {
		defer close(c.done)
		defer s.close()
		_, c.err = s.run(w.ctx, "SET application_name = '"+name+"';"+sql)
	}()
	w.closes = append(w.closes, func() { <-c.done })
	w.await(what+" to wait", func() bool {
		return c.returned() ||
			w.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND application_name = '"+name+"'") == "1"
	})
	if c.returned() && c.err != nil {
		w.fail("application", "%v, in %s", c.err, what)
	}
	c.end = w.lsn("pg_current_wal_flush_lsn")
	w.note("%s ends at or before %s", what, c.end)
	return c
}

// promoteSyncStandby fails over while commits wait. The new primary lacks those commits, and has no slots.
func promoteSyncStandby(w *world, d dice, resume func()) {
	resume()
	old := w.synchronous
	stop := func() { old.link.Hold(harness.Both) }
	if d.chance(70) { // a standby that only stalls may keep its rank, and so keep walrelay from releasing a commit
		stop = func() {
			old.link.Refuse()
			old.link.Cut()
		}
	}
	w.commitWithoutStandby(d, stop)
	confirmed := w.visibleRows(w.db) // queries see a commit once it has stopped waiting
	w.db.outage(func(primary *pgserver.Server) {
		stamp := atoi(w.value("SELECT last_value FROM oracle.stamps"))
		w.must(primary.Quit())
		old.link.Close() // with the WAL that it has held back
		promoted := databaseOn(old.server)
		if rows := w.runIn(promoted, "", "SELECT pg_promote(true, 300)"); len(rows) == 0 || rows[0][0] != "t" {
			w.fail("rig", "the synchronous standby was not promoted")
		}
		kept := w.visibleRows(promoted)
		for row := range confirmed {
			if !kept[row] {
				w.fail("commit-lost", "the promoted standby lacks the committed row %s", row)
			}
		}
		// Stamps must keep rising, although the sequence has lost its last values.
		w.runIn(promoted, "", fmt.Sprintf("SET synchronous_commit = local; SELECT setval('oracle.stamps', %d)", stamp+1000))
		w.attachSyncStandby(old.server)
		w.db.server.Store(old.server)
		w.db.proxy.SetTarget(old.server.Addr())
	})
	w.setStandbyNames(w.spec.Synchronous)
}

// visibleRows returns the rows of the journal and of the other database's ledger.
func (w *world) visibleRows(db *database) map[string]bool {
	rows := map[string]bool{}
	for name, table := range map[string]string{"": "oracle.journal", otherDatabase: "ledger"} {
		for _, r := range w.runIn(db, name, "SELECT t::text FROM "+table+" t") {
			rows[r[0]+" of "+table] = true
		}
	}
	return rows
}
