package main

import (
	"fmt"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

func postgresFaults() []fault {
	return []fault{
		{name: "postgres-crash", weight: 4, do: crash, early: true},
		{name: "postgres-restart", weight: 1, do: restart},
		{name: "sessions-terminated", weight: 4, do: terminateSessions, early: true},
		{name: "login-revoked", weight: 1, do: revokeLogin},
		{name: "role-settings", weight: 2, do: changeRoleSettings},
		{name: "table-locked", weight: 3, do: lockTable},
		{name: "long-transaction", weight: 2, do: longTransaction, fits: streams},
		{name: "large-transaction", weight: 3, do: largeTransaction, fits: streams},
		{name: "decoder-thresholds", weight: 4, do: crossThresholds, fits: streams},
		{name: "anchor-slot-dropped", weight: 1, do: dropAnchor, fits: streams},
	}
}

func crash(w *world, d dice) bool {
	connected := w.db.proxy.Connections() > 0
	w.db.outage(func(s *pgserver.Server) {
		w.must(pick(d, s.Kill, s.Quit)())
		w.must(s.Restart(w.ctx, nil))
	})
	// If the crash has cut a WAL record, the walsender of an older release waits until the page on which the record was
	// to go on has been filled. A real application does that.
	if w.major < 18 {
		w.sql(padWAL(80))
	}
	return connected
}

// padWAL returns a statement that writes more than 100 bytes per row, for a table that is not captured.
func padWAL(rows int) string {
	return fmt.Sprintf("INSERT INTO oracle.padding SELECT repeat('x', 100) FROM generate_series(1, %d)", rows)
}

func restart(w *world, _ dice) bool {
	connected := w.db.proxy.Connections() > 0
	w.shutDown(func(s *pgserver.Server) { w.must(s.Restart(w.ctx, nil)) })
	return connected
}

// shutDown is a fast shutdown, which waits until walrelay has confirmed everything or left. start ends the outage.
func (w *world) shutDown(start func(*pgserver.Server)) {
	w.db.outage(func(s *pgserver.Server) {
		stopped := make(chan error, 1)
		go func() { stopped <- s.Stop(pgserver.Fast) }()
		if !w.poll(patience, func() bool { return len(stopped) > 0 }) {
			w.db.proxy.Cut() // it may be waiting for brokers that another world has stopped
		}
		w.must(<-stopped)
		start(s)
	})
}

const ownSessions = " FROM pg_stat_activity WHERE usename = 'walrelay'"

func terminateSessions(w *world, d dice) bool {
	which := pick(d, "", " AND backend_type = 'walsender'", " AND backend_type <> 'walsender'")
	return atoi(w.value("SELECT count(*) FILTER (WHERE pg_terminate_backend(pid))"+ownSessions+which)) > 0
}

func revokeLogin(w *world, d dice) bool {
	w.sql("ALTER ROLE walrelay " + pick(d, "NOLOGIN", "CONNECTION LIMIT 1"))
	struck := w.db.proxy.Cut() > 0
	w.linger(d, time.Second)
	w.sql("ALTER ROLE walrelay LOGIN CONNECTION LIMIT -1")
	return struck
}

// changeRoleSettings ends the sessions too, because only new ones get the settings.
func changeRoleSettings(w *world, d dice) bool {
	for range 3 {
		sql := "ALTER ROLE walrelay SET " + pick(d, roleSettings()...)
		w.note("%s", sql)
		w.sql(sql)
	}
	return w.db.proxy.Cut() > 0
}

// during runs f while another session of the application is in a transaction that began with sql.
func (w *world) during(sql string, f func()) {
	s := &session{db: w.db, user: "app"}
	defer s.close()
	_, err := s.run(w.ctx, "BEGIN;"+sql)
	if err == nil {
		f()
		_, err = s.run(w.ctx, "COMMIT")
	}
	if err != nil {
		w.fail("application", "%v, in: %s", err, sql)
	}
}

// lockTable counts only if walrelay then waits for the lock.
func lockTable(w *world, d dice) (struck bool) {
	t := pick(d, w.tables...)
	name, marks := t.own(), w.outbox != nil && w.outbox.pending != "" && (w.polling || d.chance(50))
	if marks {
		name = w.outbox.table
	}
	w.during("LOCK "+name, func() {
		if !marks && !w.polling {
			w.allow(t, oracle.RequestedRead)
			p := w.walrelay(new(output), nil, "snapshot", "--table", t.Name)
			defer func() { w.must(p.End(syscall.SIGKILL, time.Minute)) }()
		}
		struck = w.poll(patience/4, func() bool {
			return w.value("SELECT count(*)"+ownSessions+" AND wait_event_type = 'Lock'") != "0"
		})
		w.linger(d, time.Second)
	})
	return struck
}

// longTransaction commits rows after a restart and a snapshot that both began later.
func longTransaction(w *world, d dice) (struck bool) {
	t := pick(d, w.tables[1:]...)
	w.during(t.insert(d, 0, d.between(1, 60)), func() {
		struck = w.requestRead(t) && w.db.proxy.Cut() > 0
		w.linger(d, 2*time.Second)
	})
	return struck
}

// largeTransaction exceeds a small logical_decoding_work_mem, so PostgreSQL streams it before its end is known. The
// connection is cut while it is open, or while it is delivered.
func largeTransaction(w *world, d dice) (struck bool) {
	t, rows := w.victim(d, func(t *table) bool { return t.shape != insertsOnly }), d.between(100, 300)
	if t == nil {
		return false
	}
	// It removes most of its rows again, which keeps the world small.
	sql := t.insert(d, 0, rows) + "SAVEPOINT s;" + t.insert(d, 0, rows/2) + pick(d, "ROLLBACK TO s;", "RELEASE s;") +
		t.expand("DELETE FROM # WHERE xmin = pg_current_xact_id()::xid AND id % 20 > 0;")
	if d.chance(20) {
		sql += "ROLLBACK AND CHAIN;"
	}
	early := d.chance(30)
	w.during(sql, func() {
		w.linger(d, 300*time.Millisecond)
		struck = early && w.db.proxy.Cut() > 0
	})
	if early {
		return struck
	}
	w.sleep(time.Duration(d.IntN(100)) * time.Millisecond)
	return w.db.proxy.Cut() > 0
}

func dropAnchor(w *world, _ dice) bool {
	// The error means that there is none, or that walrelay is moving it.
	_, err := w.admin.run(w.ctx, fmt.Sprintf("SELECT pg_drop_replication_slot('%s_anchor')", w.slot()))
	return err == nil
}
