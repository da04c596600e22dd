package pastwal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// handOver is a slot s, whose backlogs are read by a role with the fewest rights.
type handOver struct {
	t      *testing.T
	pg     *harness.PG
	reader *CatchUp
	log    strings.Builder
}

func newHandOver(t *testing.T, pg *harness.PG) *handOver {
	pg.Exec(`CREATE ROLE reader LOGIN REPLICATION PASSWORD 'p'; ALTER ROLE reader SET temp_file_limit = '400MB';
CREATE TYPE triple AS (a int, b int, c int); CREATE TABLE t (v text); CREATE TABLE typed (v triple);
CREATE PUBLICATION p FOR TABLE t, typed; SET synchronous_commit = on`)
	pg.Exec(`SELECT pg_create_logical_replication_slot('s', 'pgoutput')`)
	h := &handOver{t: t, pg: pg}
	h.reader = NewCatchUp(inTandem, zerolog.New(&h.log))
	h.reader.minBacklog, h.reader.eager = 1, true
	return h
}

func (h *handOver) config() (*pgconn.Config, error) {
	cfg, err := replication.WalsenderConfig(h.pg.DSN(), "test")
	if err == nil {
		cfg.User, cfg.Password = "reader", "p"
	}
	return cfg, err
}

func (h *handOver) lsn(column string) checkpoint.LSN {
	h.t.Helper()
	lsn, err := checkpoint.ParseLSN(h.pg.Value(`SELECT ` + column + ` FROM pg_replication_slots WHERE slot_name = 's'`))
	must(h.t, err)
	return lsn
}

// write commits rows, and returns the end of the WAL.
func (h *handOver) write(rows int) checkpoint.LSN {
	h.pg.Exec(fmt.Sprintf(`INSERT INTO t SELECT repeat('x', 1000) FROM generate_series(1, %d)`, rows))
	return h.lsn("pg_current_wal_flush_lsn()")
}

// writeBacklog writes more than a socket holds, so that the walsender cannot reach the end by itself.
func (h *handOver) writeBacklog() checkpoint.LSN {
	h.write(1)
	return h.write(20_000)
}

func (h *handOver) session() *replication.Conn {
	conn, err := replication.Connect(h.t.Context(), h.pg.DSN(), "test")
	must(h.t, err)
	h.t.Cleanup(func() { must(h.t, conn.Close(context.Background())) })
	return conn
}

func (h *handOver) exec(conn *replication.Conn, sql string) {
	h.t.Helper()
	_, err := conn.Exec(h.t.Context(), sql)
	must(h.t, err)
}

func (h *handOver) stream(passes bool) *replication.Stream {
	cfg, err := h.config()
	must(h.t, err)
	s, err := replication.Open(h.t.Context(), cfg)
	must(h.t, err)
	h.t.Cleanup(s.Abort)
	o := replication.StreamOptions{Slot: "s", Publications: []string{"p"}}
	if passes {
		o.Backlog = h.reader.Backlog(Source{
			Stream: s, Config: h.config, Server: h.session(), Slot: o.Slot, Publications: o.Publications,
		})
	}
	must(h.t, s.Start(h.t.Context(), o))
	return s
}

// pass reads the backlog, confirms it, and closes the stream. It returns the confirmed LSN.
func (h *handOver) pass() checkpoint.LSN {
	ctx, cancel := context.WithTimeout(h.t.Context(), harness.DefaultTimeout)
	defer cancel()
	s := h.stream(true)
	for {
		ev, err := s.Next(ctx)
		if errors.Is(err, ErrPassEnded) {
			must(h.t, s.Close(ctx))
			return s.Confirmed()
		}
		must(h.t, err)
		if ev.Kind == replication.KindProgress {
			s.Confirm(ev.LSN)
		}
	}
}

// move expects MoveRestart to succeed, and to leave the confirmed LSN alone.
func (h *handOver) move(confirmed checkpoint.LSN) {
	h.t.Helper()
	h.reader.MoveRestart(h.t.Context(), ErrPassEnded)
	if got := h.lsn("confirmed_flush_lsn"); got != confirmed || strings.Contains(h.log.String(), "cause") {
		h.t.Fatalf("the slot is confirmed up to %s, want %s\n%s", got, confirmed, &h.log)
	}
}

// expectNext checks the first row that a new stream sends.
func (h *handOver) expectNext(value string) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), harness.DefaultTimeout)
	defer cancel()
	s := h.stream(false)
	for {
		ev, err := s.Next(ctx)
		must(h.t, err)
		if ev.Kind != replication.KindChange {
			continue
		}
		if got := fmt.Sprintf("%q", ev.Change.New); !strings.Contains(got, value) {
			h.t.Fatalf("the next row is %.80s, want %s", got, value)
		}
		return
	}
}

func TestRestartMovesPastABacklogWithoutACheckpoint(t *testing.T) {
	harness.EachMajor(t, func(t *testing.T, major int) {
		h := newHandOver(t, harness.Postgres(t, harness.Major(major), harness.Dedicated()))
		end := h.writeBacklog()
		confirmed := h.pass()
		h.pg.Exec(`INSERT INTO t VALUES ('undelivered')`)
		before := h.lsn("restart_lsn")
		h.move(confirmed)
		if after := h.lsn("restart_lsn"); before >= end || after < end {
			t.Errorf("restart_lsn went from %s to %s; the backlog ends at %s", before, after, end)
		}
		h.expectNext("undelivered")
	})
}

// On 17.4, pg_replication_slot_advance would let VACUUM remove the attribute that the open transaction has written.
//
//test:slow
func TestAnOpenTransactionKeepsItsWALAndItsCatalog(t *testing.T) {
	for name, server := range map[string]harness.PGOption{
		"14": harness.Major(14), "17.4": harness.Release("17.4.0"), "18": harness.Major(18),
	} {
		t.Run(name, func(t *testing.T) {
			h := newHandOver(t, harness.Postgres(t, server, harness.Dedicated()))
			end := h.writeBacklog()
			h.pg.Exec(`CHECKPOINT`)
			migration, open := h.session(), h.session()
			h.exec(migration, `BEGIN; SELECT pg_current_xact_id()`)
			h.exec(open, `BEGIN; INSERT INTO typed VALUES ((1, 2, 3))`)
			h.exec(migration, `ALTER TYPE triple DROP ATTRIBUTE c; COMMIT`)
			h.move(h.pass())
			if got := h.lsn("restart_lsn"); got < end {
				t.Errorf("restart_lsn is %s; the transaction began after %s", got, end)
			}
			h.pg.WaitValue("s", `SELECT string_agg(slot_name, ',') FROM pg_replication_slots`)
			h.exec(open, `COMMIT`)
			h.pg.Exec(`VACUUM pg_attribute`)
			h.expectNext("(1,2,3)")
		})
	}
}

func TestRestartIsLeftToAnInstanceThatHasTakenTheSlot(t *testing.T) {
	h := newHandOver(t, harness.Postgres(t, harness.Dedicated()))
	h.writeBacklog()
	h.pass()
	other := h.stream(false)
	h.reader.MoveRestart(t.Context(), ErrPassEnded)
	holder := h.pg.Value(`SELECT active_pid FROM pg_replication_slots WHERE slot_name = 's'`)
	if holder != fmt.Sprint(other.PID()) || !strings.Contains(h.log.String(), "is active") {
		t.Errorf("process %s has the slot, want %d\n%s", holder, other.PID(), &h.log)
	}
}

func TestAFailedSessionIsNotDelayedByAMove(t *testing.T) {
	r := NewCatchUp(1, zerolog.Nop())
	r.passed = &Source{Config: func() (*pgconn.Config, error) {
		t.Error("the server was asked")
		return nil, io.EOF
	}}
	r.MoveRestart(t.Context(), io.EOF)
	r.MoveRestart(t.Context(), nil) // a later session without a pass
}

func (h *handOver) enableFailover() {
	cfg, err := h.config()
	must(h.t, err)
	must(h.t, replication.SetFailover(h.t.Context(), cfg, "s"))
}

//test:slow
func TestAPromotedStandbyContinuesAfterAMovedRestart(t *testing.T) {
	primary := harness.Postgres(t, harness.Major(18), harness.Dedicated())
	primary.Exec(`SELECT pg_create_physical_replication_slot('standby')`)
	standby := primary.Standby(map[string]string{
		"primary_slot_name": "standby", "hot_standby_feedback": "on", "sync_replication_slots": "on",
	})
	h := newHandOver(t, primary)
	h.enableFailover()
	harness.WaitFor(t, "the standby to keep the slot", harness.DefaultTimeout, func() (bool, error) {
		primary.Exec(`SELECT pg_log_standby_snapshot()`)
		primary.Exec(`SELECT pg_replication_slot_advance('s', $1)`, h.write(1).String())
		return standby.Value(`SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary`) == "1", nil
	})
	end := h.writeBacklog()
	h.move(h.pass())
	primary.Exec(`INSERT INTO t VALUES ('undelivered')`)
	if got := h.lsn("restart_lsn"); got < end {
		t.Errorf("restart_lsn is %s; the backlog ends at %s", got, end)
	}
	standby.WaitValue("t", `SELECT restart_lsn >= $1 AND confirmed_flush_lsn = $2 AND pg_last_wal_replay_lsn() >= $3
  FROM pg_replication_slots WHERE synced`,
		end.String(), h.lsn("confirmed_flush_lsn").String(), h.lsn("pg_current_wal_flush_lsn()").String())
	standby.Exec(`SELECT pg_promote()`)
	h.pg = standby
	h.expectNext("undelivered")
}

// A missing synchronized standby holds the move up, so that its connection can end as at a kill.
//
//test:slow
func TestAKillDuringTheMoveFreesTheSlot(t *testing.T) {
	h := newHandOver(t, harness.Postgres(t, harness.Major(18), harness.Dedicated()))
	h.enableFailover()
	h.writeBacklog()
	confirmed := h.pass()
	h.pg.Exec(`SELECT pg_create_physical_replication_slot('away')`)
	h.pg.Exec(`ALTER SYSTEM SET synchronized_standby_slots = 'away'`)
	h.pg.Exec(`SELECT pg_reload_conf()`)
	h.pg.WaitValue("away", `SHOW synchronized_standby_slots`)
	proxy := harness.StartProxy(t, h.pg.Server.Addr())
	h.reader.passed.Config = func() (*pgconn.Config, error) {
		return replication.WalsenderConfig(h.pg.ProxyDSN(proxy.Addr()), "test")
	}
	var mover sync.WaitGroup
	defer mover.Wait()
	mover.Go(func() { h.reader.MoveRestart(t.Context(), nil) })
	const active = `SELECT active FROM pg_replication_slots WHERE slot_name = 's'`
	h.pg.WaitValue("t", active)
	proxy.Refuse() // a dead process sends no cancel request
	proxy.Cut()
	killed := time.Now()
	h.pg.WaitValue("f", active)
	if got, took := h.lsn("confirmed_flush_lsn"), time.Since(killed); got != confirmed || took > MoveTimeout/2 {
		t.Errorf("the slot is free after %s, and confirmed up to %s; want %s", took, got, confirmed)
	}
}

// A pass that seems to end before the WAL does gets no restart point.
func TestAPassIsPlannedUpToTheEndOfAGrowingWAL(t *testing.T) {
	h := newHandOver(t, harness.Postgres(t, harness.Dedicated()))
	from, writer := h.write(1), h.session()
	c, err := Source{Config: h.config, Server: h.session()}.connect(t.Context())
	must(t, err)
	defer c.close()
	h.exec(writer, `SET synchronous_commit = on`)
	written := make(chan error, 1)
	go func() {
		_, err := writer.Exec(t.Context(),
			`DO $$ BEGIN FOR i IN 1..20000 LOOP INSERT INTO t VALUES (i); COMMIT; END LOOP; END $$`)
		written <- err
	}()
	for len(written) == 0 && !t.Failed() {
		row, err := c.row(t.Context(), planSQL, "s", from.String())
		must(t, err)
		if end, walEnd := row[0], row[3]; end != walEnd {
			t.Errorf("the pass ends at %s, and the WAL at %s", end, walEnd)
		}
	}
	must(t, <-written)
}
