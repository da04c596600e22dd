package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
)

const (
	exitFailed    = 1
	untilCaughtUp = "run --until-caught-up"
)

// tour runs the commands in the order of a connector's life.
type tour struct {
	*bench
	name      string
	shop      shop
	in        installation
	admin     string // the connector's address
	connector int    // its process, while it runs
	steps     []step

	listsTables bool
}

// exec measures walrelay with these arguments, and returns its standard output.
func (t *tour) exec(ctx context.Context, name string, wantCode int, args ...string) (out []byte, err error) {
	var stdout, stderr bytes.Buffer
	cmd := t.readerCommand(ctx, append([]string{t.binary}, args...))
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err = t.measure(ctx, name, func() (usage, error) {
		err := cmd.Run()
		if code := cmd.ProcessState.ExitCode(); code != wantCode {
			return usage{}, errors.Join(fmt.Errorf("exit code %d, want %d: %s%s", code, wantCode,
				lastLines(stdout.Bytes()), lastLines(stderr.Bytes())), err)
		}
		return usageOf(cmd.ProcessState, nil), nil
	})
	return stdout.Bytes(), err
}

// run measures a command with the connector's file.
func (t *tour) run(ctx context.Context, name string, wantCode int, command string, more ...string) error {
	_, err := t.exec(ctx, name, wantCode, slices.Concat(strings.Fields(command), more, []string{"-c", t.in.config})...)
	return err
}

// try is run for a command that no later one depends on, so the tour continues after its failure.
func (t *tour) try(ctx context.Context, name string, wantCode int, command string, more ...string) {
	if err := t.run(ctx, name, wantCode, command, more...); err != nil {
		t.fail(fmt.Sprintf("%s with %s in workload commands", name, t.name), err)
	}
}

func (t *tour) setUp(ctx context.Context) (err error) {
	if t.admin, err = freeAddress(); err != nil {
		return err
	}
	args := append(t.initArgs(t.in), fmt.Sprint("--exact=", t.listsTables))
	if _, err := t.exec(ctx, "init", exitProblems, args...); err != nil {
		return err
	}
	// The first audit would be charged to whichever command runs beside it.
	if err := t.adjust(ctx, t.in, settings{"admin.listen": t.admin, "audit.enabled": false}); err != nil {
		return err
	}
	script, err := t.exec(ctx, "check --fix", exitProblems, fixArgs(t.in)...)
	if err != nil {
		return err
	}
	if err := errors.Join(t.psql(ctx, script), t.db.exec(ctx, `ANALYZE`)); err != nil {
		return err
	}
	if err := t.run(ctx, "first start", 0, untilCaughtUp); err != nil {
		return err
	}
	if err := t.db.exec(ctx, `ANALYZE`, `UPDATE t1 SET note = 'a restart' WHERE id = 1`); err != nil {
		return err
	}
	return t.run(ctx, "restart", 0, untilCaughtUp)
}

func (t *tour) whileStopped(ctx context.Context) error {
	migration := filepath.Join(t.dir, "migration.sql")
	if err := os.WriteFile(migration, []byte("ALTER TABLE t1 ALTER note SET DEFAULT '';\n"), 0o600); err != nil {
		return err
	}
	// The migration has a role of its own, so that its statements are counted.
	if err := t.db.exec(ctx, `DROP ROLE IF EXISTS owner`, `CREATE ROLE owner SUPERUSER LOGIN PASSWORD 'owner'`); err != nil {
		return err
	}
	t.try(ctx, "config print", 0, "config print")
	t.try(ctx, "check", 0, "check")
	t.try(ctx, "check --columns", 0, "check --columns")
	t.try(ctx, "check --migration", 0, "check", "--migration", migration, "--migration-dsn", t.db.dsnOf("owner"))
	t.try(ctx, "status, stopped", exitFailed, "status")
	t.try(ctx, "find, stopped", 0, "find t1 1")
	t.try(ctx, "tail", 0, "tail")
	t.try(ctx, "dismiss", 0, "dismiss")
	t.try(ctx, "checkpoint show", 0, "checkpoint show")
	t.try(ctx, "slot show", 0, "slot show")
	if err := t.db.exec(ctx, `CALL allow_cleaning()`); err != nil {
		return err
	}
	t.try(ctx, "outbox clean", 0, "outbox clean")
	return nil
}

func (t *tour) whileRunning(ctx context.Context) error {
	var event, lsn string
	if err := t.db.conn.QueryRow(ctx, `SELECT event_id::text, pg_current_wal_lsn()::text FROM tenant_1.outbox WHERE id = 1`).
		Scan(&event, &lsn); err != nil {
		return err
	}
	if err := t.db.exec(ctx, `UPDATE t1 SET note = 'a replay' WHERE id = 1`, `CALL add_events(1, 1)`); err != nil {
		return err
	}
	defer func() { t.connector = 0 }()
	return runDaemon(ctx, exec.Command(t.binary, "run", "-c", t.in.config), func(ctx context.Context, pid int) error {
		t.connector = pid
		if err := t.awaitLeader(ctx); err != nil {
			return err
		}
		if err := t.measure(ctx, "run, idle", func() (usage, error) {
			// Two polls of the catalog.
			err := connect.Sleep(ctx, min(t.window, 10*time.Second))
			return usage{peakBytes: peakOf(pid)}, err
		}); err != nil {
			return err
		}
		t.try(ctx, "status", 0, "status")
		t.try(ctx, "find", 0, "find t1 1")
		t.try(ctx, "find --event", 0, "find tenant_1.outbox --event", event)
		t.try(ctx, "verify", 0, "verify")
		t.try(ctx, "replay", 0, "replay --from-lsn", lsn)
		t.try(ctx, "outbox replay", 0, "outbox replay --table tenant_1.outbox --all")
		t.try(ctx, "outbox replay --in-place", 0, "outbox replay --table tenant_1.outbox --all --in-place --yes")
		if err := t.reload(ctx); err != nil {
			return err
		}
		t.try(ctx, "snapshot", 0, "snapshot --table public.t1")
		return nil
	})
}

func (t *tour) awaitLeader(ctx context.Context) error {
	return waitFor(ctx, "the connector to be ready", func() (bool, error) {
		_, notReady := request(ctx, http.MethodGet, "http://"+t.admin+"/readyz?role=leader", nil)
		return notReady == nil, nil
	})
}

// reload changes a key that needs a new stream, and measures the time until that is ready.
func (t *tour) reload(ctx context.Context) error {
	var walsender int
	if err := t.db.conn.QueryRow(ctx, `SELECT pid FROM `+walsenderOfSlot, t.in.slot()).Scan(&walsender); err != nil {
		return fmt.Errorf("find the walsender: %w", err)
	}
	if err := copyConfig(t.in.config, t.in.config, settings{"snapshot.readers": 3}.applyTo); err != nil {
		return err
	}
	return t.measure(ctx, "reload", func() (usage, error) {
		if err := syscall.Kill(t.connector, syscall.SIGHUP); err != nil {
			return usage{}, err
		}
		if err := t.db.waitUntil(ctx, "a new stream", `SELECT count(*) > 0 FROM `+walsenderOfSlot+` AND pid <> $2`,
			t.in.slot(), walsender); err != nil {
			return usage{}, err
		}
		err := t.awaitLeader(ctx)
		return usage{peakBytes: peakOf(t.connector)}, err
	})
}

// repair moves the checkpoint, recovers from a lost slot, and removes the connector.
func (t *tour) repair(ctx context.Context) error {
	if _, err := t.runUntilCaughtUp(ctx, t.in); err != nil { // it finishes the snapshot
		return err
	}
	if err := t.db.waitUntil(ctx, "inactive slots", `SELECT NOT bool_or(active) FROM pg_replication_slots`); err != nil {
		return err
	}
	var lsn string
	if err := t.db.conn.QueryRow(ctx, `SELECT pg_current_wal_flush_lsn()::text`).Scan(&lsn); err != nil {
		return err
	}
	t.try(ctx, "checkpoint set", 0, "checkpoint set --yes --lsn", lsn)
	if err := errors.Join(t.db.dropSlots(ctx, "%"),
		t.db.exec(ctx, `UPDATE t1 SET note = 'a gap' WHERE id = 1`, `CALL add_events(1, 1)`)); err != nil {
		return err
	}
	if err := t.run(ctx, "recover", 0, "recover --yes"); err != nil {
		return err
	}
	if err := t.run(ctx, "start after recover", 0, untilCaughtUp); err != nil {
		return err
	}
	t.try(ctx, "slot drop", 0, "slot drop --yes")
	// Without its slot, reset would wait to see whether the connector runs elsewhere.
	if err := t.db.exec(ctx, createSlot(t.in.slot())); err != nil {
		return err
	}
	t.try(ctx, "reset", 0, "reset --yes --resend-events")
	return nil
}

// migrate translates a connector that lists the tables, and excludes a column of each.
func (t *tour) migrate(ctx context.Context) error {
	const converter = "org.apache.kafka.connect.json.JsonConverter"
	var tables, columns []string
	for i := range t.shop.tables {
		tables, columns = append(tables, fmt.Sprint("public.t", i+1)), append(columns, fmt.Sprintf("public.t%d.note", i+1))
	}
	text, err := json.Marshal(map[string]string{
		"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
		"topic.prefix": t.newName(), "table.include.list": strings.Join(tables, ","),
		"key.converter": converter, "key.converter.schemas.enable": "false",
		"value.converter": converter, "value.converter.schemas.enable": "false",
		"column.exclude.list": strings.Join(columns, ","),
	})
	if err != nil {
		return err
	}
	file := filepath.Join(t.dir, t.in.prefix+"-debezium")
	if err := errors.Join(os.WriteFile(file+".json", text, 0o600),
		t.db.exec(ctx, `CREATE PUBLICATION dbz_publication FOR ALL TABLES`, createSlot("debezium"))); err != nil {
		return err
	}
	_, err = t.exec(ctx, "migrate debezium", 0, "migrate", "debezium", "--connector", file+".json",
		"--dsn", t.relayDSN(), "--brokers", t.kafka.addr, "--out", file+".yaml",
		"--accept", "value.converter.replace.null.with.default")
	return err
}
