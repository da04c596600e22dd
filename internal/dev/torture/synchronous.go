package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/pgsetup"
)

const (
	standbyName = "standby"
	// otherDatabase has the table ledger. walrelay does not read it, but its commits are in the same WAL.
	otherDatabase = "other"

	// A commit may wait for overdueSamples pauses, which is at least two seconds, after the standby has flushed it.
	// Samples are counted instead of seconds, because an overloaded machine delays them too.
	overdueSamples = 20
	samplePause    = 100 * time.Millisecond
)

// syncStandby is the standby for which the commits of a world wait.
type syncStandby struct {
	server *pgserver.Server
	link   *harness.Proxy // to the primary
}

// drawStandbyNames returns a value of synchronous_standby_names.
func drawStandbyNames(d dice) string { return pick(d, standbyName, standbyName, "*", "*", "ANY 1 (*)") }

// canHaveSyncStandby reports whether a world streams from a primary that has no other standby.
func canHaveSyncStandby(p *plan) bool { return canLoseSlot(p) && !p.onReplica }

// beginSynchronous makes all further commits wait for a standby, and watches them until the world ends.
func (w *world) beginSynchronous() {
	w.sql("CREATE DATABASE " + otherDatabase)
	w.runIn(w.db, otherDatabase, "CREATE TABLE ledger (id bigserial)")
	w.sql("ALTER SYSTEM SET wal_keep_size = '1GB'")
	w.setStandbyNames(w.spec.Synchronous)
	w.db.outage(w.attachSyncStandby)

	ctx, cancel := context.WithCancel(w.ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { w.watchCommits(ctx) })
	w.closes = append(w.closes, func() {
		cancel()
		watcher.Wait()
	})
}

// attachSyncStandby restarts a primary, and gives it a new standby.
func (w *world) attachSyncStandby(primary *pgserver.Server) {
	link, err := harness.NewProxy(primary.Addr())
	if w.must(err); err != nil {
		return
	}
	w.closes = append(w.closes, link.Close)
	host, port, err := net.SplitHostPort(link.Addr())
	w.must(err)
	server, err := pgsetup.Standby(w.ctx, primary, map[string]string{
		"primary_conninfo": fmt.Sprintf("host=%s port=%s user=%s application_name=%s",
			host, port, pgserver.Superuser, standbyName),
		"wal_retrieve_retry_interval": "200ms",
	})
	if w.must(err); err != nil {
		return
	}
	w.closes = append(w.closes, func() { w.must(errors.Join(server.Quit(), server.Close())) })
	w.synchronous = syncStandby{server, link}
}

func (w *world) setStandbyNames(names string) {
	w.note("synchronous_standby_names = '%s'", names)
	w.sql("ALTER SYSTEM SET synchronous_standby_names = '" + names + "'")
	w.sql("SELECT pg_reload_conf()")
}

// runIn runs statements as the superuser, on a connection of their own.
func (w *world) runIn(db *database, name, sql string) [][]string {
	s := &session{db: db, user: pgserver.Superuser, database: name}
	defer s.close()
	rows, err := s.run(w.ctx, sql)
	if err != nil {
		w.fail("rig", "%v, in: %s", err, sql)
	}
	return rows
}

// waitingSQL lists the commits that wait. Each was flushed before its wait began, so it ends at or before the second
// column. The third is what the standby has flushed.
const waitingSQL = `
WITH waiting AS MATERIALIZED (SELECT pid, backend_xid FROM pg_stat_activity WHERE wait_event = 'SyncRep')
SELECT format('transaction %s of process %s', backend_xid, pid), pg_current_wal_flush_lsn(),
       (SELECT coalesce(max(flush_lsn), '0/0') FROM pg_stat_replication
         WHERE application_name = '` + standbyName + `' AND state = 'streaming')
  FROM waiting`

// watchCommits fails the world if a commit keeps waiting although the standby has it. A slow standby cannot cause that.
func (w *world) watchCommits(ctx context.Context) {
	s := &session{db: w.db, user: pgserver.Superuser}
	defer s.close()
	var waits commitWaits
	for connect.Sleep(ctx, time.Duration(float64(samplePause)*slowdown())) == nil {
		outages := w.db.outages.Load()
		rows, err := s.run(ctx, waitingSQL)
		if ctx.Err() != nil || outages%2 == 1 || outages != w.db.outages.Load() {
			waits = nil
			continue
		}
		w.must(err)
		var overdue string
		waits, overdue, err = waits.next(rows)
		if w.must(err); overdue != "" {
			senders, err := s.run(ctx, "SELECT application_name, sync_state, flush_lsn FROM pg_stat_replication")
			w.must(err)
			w.fail("commit-waits", "%s has waited for more than %s since the standby flushed %s; the walsenders are %q",
				overdue, overdueSamples*samplePause, waits[overdue].end, senders)
		}
	}
}

// commitWaits has the commits that waited in the last sample.
type commitWaits map[string]commitWait

type commitWait struct {
	end     checkpoint.LSN // at or after the commit's
	samples int            // in a row, in which the standby had flushed end
}

// next applies the rows of waitingSQL. overdue is a commit that has waited for too long, or "".
func (before commitWaits) next(rows [][]string) (now commitWaits, overdue string, err error) {
	now = commitWaits{}
	for _, r := range rows {
		end, endErr := checkpoint.ParseLSN(r[1])
		flushed, flushedErr := checkpoint.ParseLSN(r[2])
		if err := errors.Join(endErr, flushedErr); err != nil {
			return nil, "", err
		}
		wait, known := before[r[0]]
		if !known {
			wait.end = end
		}
		if wait.samples++; flushed < wait.end {
			wait.samples = 0
		}
		if now[r[0]] = wait; wait.samples > overdueSamples {
			overdue = r[0]
		}
	}
	return now, overdue, nil
}
