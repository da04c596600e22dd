package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/pgsetup"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/recovery"
)

func failoverFaults() []fault {
	onPrimary := func(p *plan) bool { return !p.fromStandby }
	hasStandby := func(p *plan) bool { return p.fromStandby || p.onReplica }
	return []fault{
		{name: "postgres-promotion", weight: 2, do: promote, fits: onPrimary},
		{name: "postgres-failover", weight: 2, do: failOver, fits: func(p *plan) bool {
			return !hasStandby(p) && streams(p) && p.major >= 17
		}},
		{name: "postgres-restore", weight: 1, do: restore, fits: func(p *plan) bool {
			return !hasStandby(p) && streams(p) && p.get("source.skip", "") == ""
		}},
		{name: "standby-crash", weight: 8, do: crashStandby, fits: hasStandby},
		{name: "replica-pause", weight: 8, do: pauseReplica, fits: func(p *plan) bool { return p.onReplica }},
		{name: "read-under-load", weight: 4, do: readUnderLoad, fits: some(readsUnderLoad), slow: true},
	}
}

// addStandby starts a streaming standby with a physical slot. It returns nil if the world has failed.
func (w *world) addStandby(settings map[string]string) (standby *pgserver.Server) {
	w.sql("SELECT pg_create_physical_replication_slot('standby', true)")
	settings["primary_slot_name"], settings["hot_standby_feedback"] = "standby", "on"
	settings["wal_retrieve_retry_interval"] = "200ms"
	w.shutDown(func(s *pgserver.Server) {
		var err error
		standby, err = pgsetup.Standby(w.ctx, s, settings)
		w.must(err)
	})
	if standby != nil {
		w.closes = append(w.closes, func() { w.must(errors.Join(standby.Quit(), standby.Close())) })
	}
	return standby
}

// streamFromStandby makes source.dsn lead to a standby.
func (w *world) streamFromStandby() {
	if w.db.standby = w.addStandby(map[string]string{}); w.db.standby != nil {
		w.db.proxy.SetTarget(w.db.standby.Addr())
		// Until a checkpoint has saved the standby's feedback, a crash of the primary invalidates the standby's slots.
		w.await("the standby's feedback", func() bool {
			return w.value("SELECT count(xmin) FROM pg_replication_slots WHERE slot_name = 'standby'") == "1"
		})
		w.sql("CHECKPOINT")
	}
}

// readOnReplica makes snapshot.dsn lead to a standby, which may apply commits late.
func (w *world) readOnReplica() {
	delay := pick(newDice(w.spec.Seed, 7), "0", "0", "100ms")
	if w.db.standby = w.addStandby(map[string]string{"recovery_min_apply_delay": delay}); w.db.standby != nil {
		w.set("snapshot.dsn", dsn("walrelay", w.db.standby.Addr()))
	}
}

// pauseReplica lets the replica fall behind, and cancels the reads that run there.
func pauseReplica(w *world, d dice) bool {
	replica := &session{db: databaseOn(w.db.standby), user: pgserver.Superuser}
	defer replica.close()
	run := func(sql string) {
		_, err := replica.run(w.ctx, sql)
		w.must(err)
	}
	run("SELECT pg_wal_replay_pause()")
	w.write(3)
	w.linger(d, 3*time.Second)
	run("SELECT pg_cancel_backend(pid)" + ownSessions + " AND application_name LIKE '% snapshot'")
	run("SELECT pg_wal_replay_resume()")
	return true
}

// crashStandby has the standby replay WAL that walrelay has delivered already.
func crashStandby(w *world, _ dice) bool {
	connected := w.db.proxy.Connections() > 0
	w.must(errors.Join(w.db.standby.Quit(), w.db.standby.Restart(w.ctx, nil)))
	return connected
}

// failOver follows docs/how-to/high-availability.md#a-plain-standby.
func failOver(w *world, _ dice) bool {
	w.catchUp()
	standby := w.addStandby(map[string]string{"sync_replication_slots": "on"})
	if standby == nil {
		return false
	}
	holdBehind := func(slot string) {
		w.sql("ALTER SYSTEM SET synchronized_standby_slots = '" + slot + "'")
		w.sql("SELECT pg_reload_conf()")
	}
	holdBehind("standby")
	w.catchUp()
	other := &session{db: databaseOn(standby), user: pgserver.Superuser}
	defer other.close()
	if !w.poll(2*patience, func() bool {
		w.sql("SELECT pg_log_standby_snapshot()") // lets the slot advance
		rows, err := other.run(w.ctx, "SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary")
		return err == nil && len(rows) > 0
	}) {
		holdBehind("")
		w.must(standby.Close())
		w.await("the standby to leave", func() bool {
			_, err := w.admin.run(w.ctx, "SELECT pg_drop_replication_slot('standby')")
			return err == nil
		})
		return false
	}
	w.write(3)
	w.db.outage(func(s *pgserver.Server) {
		w.must(errors.Join(s.Quit(), s.Close()))
		w.db.server.Store(standby)
		w.db.proxy.SetTarget(standby.Addr())
		w.admin.close()
		w.promote()
	})
	// A later promotion starts it as a standby again, and the old address may belong to another world by then.
	w.must(appendTo(filepath.Join(w.db.dataDir(), "postgresql.conf"),
		[]byte("primary_conninfo = ''\nsync_replication_slots = off\n")))
	return w.catchUp()
}

func (w *world) promote() {
	if w.value("SELECT pg_promote(true, 300)") != "t" {
		w.fail("rig", "PostgreSQL was not promoted")
	}
}

// startPromoted starts a stopped server read-only, and then promotes it to a new timeline, as Patroni does.
func (w *world) startPromoted(d dice, s *pgserver.Server) {
	w.must(os.WriteFile(filepath.Join(w.db.dataDir(), "standby.signal"), nil, 0o644))
	w.must(s.Restart(w.ctx, nil))
	w.admin.close()
	seen := w.db.proxy.Accepted() // walrelay backs off, and would mostly miss the moment
	w.poll(patience/2, func() bool { return w.db.proxy.Accepted() > seen })
	w.linger(d, 2*time.Second)
	w.promote()
}

func promote(w *world, d dice) bool {
	connected := w.db.proxy.Connections() > 0
	if w.polling { // it refuses a standby
		w.mayExit = refused
	}
	w.crashAndPromote(d, func() {})
	return w.catchUp() && connected
}

// crashAndPromote runs whileDown between the two.
func (w *world) crashAndPromote(d dice, whileDown func()) {
	// Until the first checkpoint after a promotion, a standby would take itself for consistent too early, and may panic.
	if w.spec.Aurora || w.value("SELECT min_recovery_end_lsn > '0/0' FROM pg_control_recovery()") == "t" {
		w.sql("CHECKPOINT")
	}
	w.db.outage(func(s *pgserver.Server) {
		w.must(s.Quit())
		whileDown()
		w.startPromoted(d, s)
	})
}

// advisedCommand matches a line of a refusal that has one of the two remedies for a restore.
var advisedCommand = regexp.MustCompile(`(?m)^ +walrelay ((?:checkpoint set|recover) .*)$`)

// restore takes the server back to a disk snapshot, or to a standby that was behind. If walrelay refuses to go on,
// the remedy that it prints is applied.
func restore(w *world, d dice) bool {
	var refusal *instance
	w.catchUp()
	w.forewarn()
	gap := w.beforeGap()
	for _, t := range w.tables {
		w.allow(t, oracle.Restore)
	}
	w.mayExit = func(in *instance) bool {
		if in.ExitCode() == 4 && refusal == nil {
			refusal = in
		}
		return in.ExitCode() == 4
	}
	backup, down := filepath.Join(w.db.server.Load().Dir(), "backup"), d.chance(50)
	var from int64
	w.quietly(func() {
		from = w.stamp()
		w.db.outage(func(s *pgserver.Server) {
			w.sql("CHECKPOINT")
			w.must(errors.Join(s.Quit(), exec.Command("cp", "-a", w.db.dataDir(), backup).Run(), s.Restart(w.ctx, nil)))
		})
	})
	pad := padWAL(300)
	if d.chance(50) {
		w.write(3)
		w.catchUp()
	}
	var end checkpoint.LSN
	w.quietly(func() { // the stream is idle from here
		w.sql(pad)
		end = w.lsn("pg_current_wal_flush_lsn")
		w.await("an idle checkpoint", func() bool { return w.passed(end - 1) })
		if down {
			w.killAll()
		}
		w.rollBack(d, backup, from)
	})
	w.write(3)
	if down {
		w.linger(d, 200*time.Millisecond)
		w.sql(pad + ";" + pad)
	}
	w.replenish()
	// Whether or not walrelay notices, the oracle requires what is committed from now on.
	w.await("a refusal", func() bool {
		w.write(1)
		return refusal != nil || w.passed(end+1<<16)
	})
	if skippedWAL := refusal != nil && w.applyRemedy(refusal); !skippedWAL {
		w.forewarned = nil
	}
	// The oracle dates records by their positions, so no allowance may close below one that was taken back.
	for w.lsn("pg_current_wal_flush_lsn") <= end && w.ctx.Err() == nil {
		w.sql(pad)
	}
	return w.catchUp() && w.excuseUnsent(gap)
}

// rollBack replaces the server's data with a backup that was taken at a stamp.
func (w *world) rollBack(d dice, backup string, from int64) {
	to := w.stamp()
	w.lost = append(w.lost, [2]int64{from, to})
	w.db.outage(func(s *pgserver.Server) {
		w.must(errors.Join(s.Quit(), os.RemoveAll(w.db.dataDir()), os.Rename(backup, w.db.dataDir())))
		if d.chance(30) {
			w.startPromoted(d, s)
		} else {
			w.must(s.Restart(w.ctx, nil))
		}
	})
	w.sql(fmt.Sprintf("SELECT setval('oracle.stamps', %d)", to+100))
	if w.layout == pooledLayout { // so that no new event has the id of a lost one
		w.sql(fmt.Sprintf("SELECT setval('app.outbox_seq', %d)", 50*(to+100)))
	}
	for _, o := range w.outboxes() {
		if stamps := w.unmarkedIn(o); len(stamps) > 0 { // the restore may have taken their marks back
			o.Allowances = append(o.Allowances,
				oracle.Allowance{Limit: oracle.Restore, From: slices.Min(stamps) - 1, To: from})
		}
	}
}

// applyRemedy runs the first command that a refusal advises. It reports whether that has left a gap.
func (w *world) applyRemedy(refusal *instance) (skippedWAL bool) {
	w.killAll()
	match := advisedCommand.FindSubmatch(refusal.log.bytes())
	if match == nil {
		w.fail("exit", "the refusal after a restore advises neither checkpoint set nor recover: %s", refusal.lastWords())
		return false
	}
	command := append(strings.Fields(string(match[1])), "--yes")
	w.insist(command...)
	w.mayExit = nil
	if command[0] != "recover" {
		w.ready()
		for _, t := range w.tables {
			w.replace(t)
		}
		return false
	}
	// The recovery repairs the tables itself. If the slot has survived, it continues where the histories part.
	skippedWAL = lastRecovery(w.recoveriesIn(w.awaitCheckpoint())).Cause != string(recovery.CommitsLost)
	if skippedWAL {
		w.allowGap()
		w.quietly(w.endGap)
	}
	for _, t := range w.tables {
		w.needsRead(t)
	}
	return skippedWAL
}
