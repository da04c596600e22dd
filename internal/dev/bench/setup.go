package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/dev/hosting"
)

//go:embed setup.sql
var mixedSchema string

const (
	twoScreens   = 100 // lines
	exitProblems = 3
)

// setup follows the README from init to verify on a mixed schema, while an application writes to it. It fails if one
// of the application's statements fails or takes more than a second. What the commands print is saved as setup.txt.
func (b *bench) setup(ctx context.Context) error {
	tables := make([]string, max(b.rows/1000, 20)-1) // and the outbox
	b.logf("creating %d tables", len(tables)+1)
	if err := b.db.reset(ctx, `DROP PUBLICATION bench`, `DROP SCHEMA public CASCADE; CREATE SCHEMA public`,
		mixedSchema); err != nil {
		return err
	}
	for i := range tables {
		if err := b.db.conn.QueryRow(ctx, `SELECT create_mixed_table($1)`, i).Scan(&tables[i]); err != nil {
			return fmt.Errorf("create table %d: %w", i, err)
		}
	}
	if err := b.db.exec(ctx, `ANALYZE`); err != nil {
		return err
	}
	return b.withJob(ctx, "", func(j *job) error {
		u := &newcomer{bench: b, config: filepath.Join(b.dir, j.name+".yaml")}
		app := &application{dsn: b.db.dsnOf("app"), tables: tables, seed: b.seed}
		err := app.runDuring(ctx, func(ctx context.Context) error { return u.setUp(ctx, j.name, tables) })
		if err == nil {
			b.record("the application meanwhile", "walrelay", app.values())
		}
		return errors.Join(err, os.WriteFile(filepath.Join(b.out, "setup.txt"), u.transcript.Bytes(), 0o644),
			b.db.dropSlots(ctx, "%"))
	})
}

// dsnOf returns the DSN for a role of setup.sql, whose password is its name.
func (db *database) dsnOf(role string) string {
	dsn := url.URL{Scheme: "postgres", User: url.UserPassword(role, role), Host: db.server.Addr(), Path: "bench"}
	return dsn.String()
}

// newcomer runs the commands of a first setup.
type newcomer struct {
	*bench
	config     string
	transcript bytes.Buffer
}

func (u *newcomer) setUp(ctx context.Context, name string, tables []string) error {
	report, err := u.step(ctx, "init", exitProblems, "init", "--yes", "--name", name, "--dsn", u.db.dsnOf("newcomer"),
		"--brokers", u.kafka.addr, "-o", u.config)
	if lines := strings.Count(report, "\n"); err != nil || lines > twoScreens {
		return errors.Join(err, fmt.Errorf("init printed %d lines", lines))
	}
	text, err := os.ReadFile(u.config)
	if err != nil {
		return err
	}
	if err := os.WriteFile(u.config, append(text, "admin: {listen: ''}\n"...), 0o600); err != nil {
		return err
	}
	script, err := u.step(ctx, "check --fix", exitProblems, "check", "--fix=sql", "-c", u.config)
	if err != nil {
		return err
	}
	if err := u.runScript(ctx, script, tables[0]); err != nil {
		return err
	}
	if _, err := u.step(ctx, "check", 0, "check", "-c", u.config); err != nil {
		return err
	}
	if _, err := u.step(ctx, "first start and snapshot", 0, "run", "--until-caught-up", "--log-level", "warn",
		"-c", u.config); err != nil {
		return err
	}
	return runDaemon(ctx, exec.Command(u.binary, "run", "-c", u.config), func(ctx context.Context, _ int) error {
		report, err := u.step(ctx, "verify", 0, "verify", "--log-level", "warn", "-c", u.config)
		if want := fmt.Sprintf("no difference in %d tables", len(tables)+1); err == nil && !strings.Contains(report, want) {
			return fmt.Errorf("verify did not report %q: %s", want, lastLines([]byte(report)))
		}
		return err
	})
}

// step runs walrelay, records its time, and returns its standard output.
func (u *newcomer) step(ctx context.Context, variant string, wantCode int, args ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd, began, addCores := exec.CommandContext(ctx, u.binary, args...), time.Now(), watchCores()
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	fmt.Fprintf(&u.transcript, "$ walrelay %s\n%s%s\n", strings.Join(args, " "), &stdout, &stderr)
	if code := cmd.ProcessState.ExitCode(); code != wantCode {
		return "", errors.Join(fmt.Errorf("%s: exit code %d, want %d: %s%s", variant, code, wantCode,
			lastLines(stdout.Bytes()), lastLines(stderr.Bytes())), err)
	}
	u.record(variant, "walrelay", addCores(values{seconds: time.Since(began).Seconds()}))
	return stdout.String(), nil
}

// runScript runs the fixes as the superuser. A long reader is in the way at the keyless table busy.
func (u *newcomer) runScript(ctx context.Context, script, busy string) error {
	reader, err := pgx.Connect(ctx, u.db.dsn)
	if err != nil {
		return err
	}
	if _, err := reader.Exec(ctx, `BEGIN; SELECT FROM `+busy); err != nil {
		return errors.Join(err, reader.Close(ctx))
	}
	readerCtx, stopReader := context.WithCancel(ctx)
	defer stopReader()
	blocked := make(chan error, 1)
	go func() { blocked <- errors.Join(outlastWaiter(readerCtx, reader, busy), reader.Close(ctx)) }()
	began := time.Now()
	for _, statement := range hosting.Statements(script) {
		if err = u.db.exec(ctx, statement); err != nil {
			break
		}
	}
	took := time.Since(began)
	stopReader() // it has ended, unless the script never waited for it
	if err := errors.Join(err, <-blocked); err != nil {
		return err
	}
	u.record("the script, behind a reader", "walrelay", values{seconds: took.Seconds()})
	return nil
}

// outlastWaiter returns some time after another session has begun to wait for an exclusive lock on table. If that
// session kept waiting, the application would queue behind it for longer than its limit.
func outlastWaiter(ctx context.Context, conn *pgx.Conn, table string) error {
	if err := waitFor(ctx, "the script to wait for "+table, func() (waits bool, err error) {
		err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_locks
 WHERE relation = $1::text::regclass AND mode = 'AccessExclusiveLock' AND NOT granted)`, table).Scan(&waits)
		return waits, err
	}); err != nil {
		return err
	}
	return connect.Sleep(ctx, 3*statementLimit)
}
