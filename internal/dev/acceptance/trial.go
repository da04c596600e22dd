package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

const (
	// patience limits each command and each wait. It is above the time for which Kafka keeps a transaction open.
	patience     = 3 * time.Minute
	pollInterval = 500 * time.Millisecond
)

// trial is one run on a person's servers.
type trial struct {
	options options
	id      id
	target  target
	app     application
	program program
	report  report

	began     bool // the trial may have made something
	recovered bool
}

// step returns what it has seen, for the report.
type step struct {
	name string
	run  func(context.Context) (string, error)
}

// notPossible is the error of a step that these servers rule out. The trial continues.
type notPossible string

func (n notPossible) Error() string { return string(n) }

func newTrial(o options) (t *trial, err error) {
	t = &trial{options: o, id: newID()}
	if o.clean != "" {
		if t.id, err = parseID(o.clean); err != nil {
			return nil, err
		}
	}
	if t.target, err = newTarget(o); err != nil {
		return nil, err
	}
	binary, err := filepath.Abs(o.binary)
	if err != nil {
		return nil, fmt.Errorf("find walrelay: %w", err)
	}
	t.app = application{t.target.spec, t.id}
	t.program = program{binary: binary, env: t.target.environment(), running: map[string]*pgserver.Child{}}
	t.report.secrets = t.target.secrets()
	return t, nil
}

func (t *trial) question() string {
	pg := t.target.postgres
	servers := fmt.Sprintf("PostgreSQL: database %s on %s:%d, as %s\nKafka:      %s\n\n",
		pg.Database, pg.Host, pg.Port, pg.User, strings.Join(t.target.config.Kafka.Brokers, ","))
	objects := fmt.Sprintf("  the schema %s\n  slots and publications whose names begin with %[1]s_\n"+
		"  topics whose names begin with %s\n\n", t.id.schema(), t.id.prefix())
	if t.options.clean != "" {
		return servers + "This removes:\n" + objects + "Remove them?"
	}
	return servers + "The trial creates, and removes at its end:\n" + objects + fmt.Sprintf(
		"It uses six slots, and writes up to %d transactions a second for a little over %s.\n"+
			"It changes no other slot, table or setting. But a program that captures every schema\n"+
			"of this database will capture the trial's tables too.\n"+
			"If the trial is killed, its slots retain WAL until you repeat the command with CLEAN=%s.\n\nBegin?",
		writers*time.Second/writeInterval, t.options.duration, t.id)
}

// run stops at the first failure, and then cleans up.
func (t *trial) run(ctx context.Context) {
	if t.options.clean != "" {
		t.do(ctx, step{"remove", t.remove})
		return
	}
	for _, s := range []step{
		{"connect", t.connect},
		{"create tables", t.createTables},
		{"init", t.initFiles},
		{"check", t.check},
		{"run with kills", t.runWithKills},
		{"verify", t.verify},
		{"compare", t.compare},
		{"replay", t.replay},
		{"recover", t.recoverSlots},
		{"compare", t.compare},
		{"verify", t.verify},
		{"reset", t.reset},
	} {
		if !t.report.passed() {
			t.report.steps = append(t.report.steps, stepResult{name: s.name, result: resultNotRun})
			continue
		}
		t.do(ctx, s)
	}
	if t.began {
		t.do(context.WithoutCancel(ctx), step{"remove", t.remove})
	}
}

func (t *trial) do(ctx context.Context, s step) {
	began := time.Now()
	text, err := s.run(ctx)
	r := stepResult{name: s.name, result: resultOK, text: text, took: time.Since(began)}
	reason, impossible := errors.AsType[notPossible](err)
	switch {
	case impossible:
		r.result, r.text = resultNotRun, string(reason)
	case err != nil && ctx.Err() != nil:
		r.result, r.text = resultFailed, "interrupted"
	case err != nil:
		r.result, r.text = resultFailed, err.Error()+t.program.logs()
	}
	t.report.add(r)
}

func (t *trial) createTables(ctx context.Context) (_ string, err error) {
	if t.program.dir, err = os.MkdirTemp("", "walrelay-acceptance-"); err != nil {
		return "", fmt.Errorf("create a directory for the files: %w", err)
	}
	t.began = true
	return fmt.Sprintf("%d accounts and as many pending events in schema %s", accounts, t.id.schema()), t.app.create(ctx)
}

// await repeats try until it returns nil. It gives up after patience, or when a connector has ended by itself.
func (t *trial) await(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var last error
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil { // the deadline would hide the reason
			last = err
		}
		if err := t.program.requireRunning(); err != nil {
			return err
		}
		if pause(ctx, pollInterval) != nil {
			return last
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
