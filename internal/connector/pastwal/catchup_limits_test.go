package pastwal

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestAPassNeedsALimitForItsFileAndANearRestart(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec(`CREATE ROLE reader LOGIN REPLICATION PASSWORD 'p'; CREATE TABLE t (v text); CREATE PUBLICATION p FOR TABLE t`)
	pg.Exec(`SELECT pg_create_logical_replication_slot('s', 'pgoutput')`)
	position := func() checkpoint.LSN {
		pg.Exec(`SET synchronous_commit = on; INSERT INTO t SELECT 'x' FROM generate_series(1, 1000)`)
		lsn, err := checkpoint.ParseLSN(pg.Value(`SELECT pg_current_wal_flush_lsn()`))
		must(t, err)
		return lsn
	}
	near := position()
	pg.Exec(`INSERT INTO t SELECT 'x' FROM generate_series(1, 20000)`)
	far := position()
	position()
	server, err := replication.NewConnector(pg.DSN(), "test")(t.Context())
	must(t, err)
	defer server.Close(t.Context())
	source := func(user string) Source {
		return Source{Server: server, Slot: "s", Streams: true, Publications: []string{"p"}, Config: func() (*pgconn.Config, error) {
			cfg, err := replication.WalsenderConfig(pg.DSN(), "test")
			if err == nil && user != "" {
				cfg.User, cfg.Password = user, "p"
			}
			return cfg, err
		}}
	}
	try := func(user string, from checkpoint.LSN) (ran bool, text string) {
		var log strings.Builder
		r := NewCatchUp(1, zerolog.New(&log))
		r.minBacklog = 1
		err := r.pass(t.Context(), source(user), from, func(checkpoint.LSN, []byte) error { return nil })
		return errors.Is(err, ErrPassEnded), log.String()
	}

	if ran, log := try("", far); ran || log != "" {
		t.Errorf("a pass was begun far from restart_lsn: %s", log)
	}
	ran, log := try("reader", near)
	remedy := regexp.MustCompile(`SET temp_file_limit = '\w+'`).FindString(log)
	if ran || remedy == "" {
		t.Fatalf("a role that may not set the limit: ran %t, log %s", ran, log)
	}
	pg.Exec("ALTER ROLE reader " + remedy)
	if ran, log := try("reader", near); !ran {
		t.Errorf("no pass after the remedy: %s", log)
	}

	pg.Exec("ALTER DATABASE " + pg.Name + " SET logical_decoding_work_mem = '1MB'")
	if _, log := try("reader", near); !strings.Contains(log, errLarge.Error()) {
		t.Errorf("a large transaction was not left to the stream: %s", log)
	}

	for before, want := range map[string]string{"-1": "400MB", "'1GB'": "400MB", "'5MB'": "5MB"} {
		pg.Exec(fmt.Sprintf("ALTER DATABASE %s SET temp_file_limit = %s", pg.Name, before))
		c, err := source("").connect(t.Context())
		must(t, err)
		must(t, c.limitFile(t.Context()))
		if got, err := c.row(t.Context(), "SHOW temp_file_limit"); err != nil || got[0] != want {
			t.Errorf("the limit %s became %v, want %s; error %v", before, got, want, err)
		}
		c.close()
	}
}

func TestRangesShrinkIfTheirChangesAreLargerThanTheirWAL(t *testing.T) {
	t.Setenv(CatchUpTestEnv, "")
	r := NewCatchUp(1, zerolog.Nop())
	for expansion, want := range map[float64]checkpoint.LSN{0: maxRange, 0.5: maxRange, 4: fileTarget / 4} {
		if r.expansion = expansion; r.rangeSize() != want {
			t.Errorf("expansion %v: ranges of %d bytes, want %d", expansion, r.rangeSize(), want)
		}
	}
}

func TestWaitingReadsAreDelayedForOnlyOneBacklog(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec(`CREATE TABLE t (v text); CREATE PUBLICATION p FOR TABLE t`)
	pg.Exec(`SELECT pg_create_logical_replication_slot('s', 'pgoutput')`)
	server, err := replication.NewConnector(pg.DSN(), "test")(t.Context())
	must(t, err)
	defer server.Close(t.Context())
	r := NewCatchUp(1, zerolog.Nop())
	r.minBacklog, r.eager = 1, true
	for i, step := range []struct{ readsWait, passes bool }{{true, true}, {true, false}, {false, true}, {true, true}} {
		from, err := checkpoint.ParseLSN(pg.Value(`SELECT pg_current_wal_insert_lsn()`))
		must(t, err)
		pg.Exec(`SET synchronous_commit = on; INSERT INTO t SELECT 'x' FROM generate_series(1, 1000)`)
		err = r.Backlog(Source{
			Server: server, Slot: "s", Publications: []string{"p"}, ReadsWait: func() bool { return step.readsWait },
			Config: func() (*pgconn.Config, error) { return replication.WalsenderConfig(pg.DSN(), "test") },
		})(t.Context(), from, func(checkpoint.LSN, []byte) error { return nil })
		if errors.Is(err, ErrPassEnded) != step.passes {
			t.Errorf("backlog %d: got %v, want %+v", i, err, step)
		}
	}
}
