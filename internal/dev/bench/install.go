package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"

	"go.yaml.in/yaml/v3"
)

// relayRole is the README's role. It has only the rights that "check --fix" prints.
const relayRole = "walrelay"

const createRole = `DO $$ BEGIN CREATE ROLE ` + relayRole + ` LOGIN PASSWORD '` + relayRole + `';
  EXCEPTION WHEN duplicate_object THEN NULL; END $$`

func (b *bench) relayDSN() string { return b.db.dsnOf(relayRole) + "?sslmode=disable" }

// installation is a connector that was set up as the README says, and has finished its first snapshot.
type installation struct {
	relay
	prefix string // its name, and so the prefix of its topics
	config string // the path of its file
}

func (in installation) slot() string { return "walrelay_" + in.prefix }

const releaseName = "last release"

// withRelease returns the relays, and the last release if there is one.
func (b *bench) withRelease() []relay {
	if b.released == "" {
		return b.relays()
	}
	return append(b.relays(), relay{name: releaseName, binary: b.released})
}

// install creates a scenario's database, and a connector for each relay.
func (b *bench) install(ctx context.Context, s scenario, relays []relay) (all []installation, err error) {
	b.logf("setting up %s, %s", b.workload, s.name)
	if err := b.db.reset(ctx, createRole, `DROP TABLE outbox`); err != nil {
		return nil, err
	}
	if err := errors.Join(s.create(ctx), b.db.exec(ctx, `VACUUM ANALYZE`)); err != nil {
		return nil, err
	}
	for _, r := range relays {
		in := installation{relay: r, prefix: b.newName()}
		in.config = filepath.Join(b.dir, in.prefix+".yaml")
		if err := b.configure(ctx, in, s.settings); err != nil {
			return nil, fmt.Errorf("set up %s: %w", r, err)
		}
		all = append(all, in)
	}
	for _, in := range all { // only now, because init leaves out an outbox that is published
		if err := b.runScript(ctx, in); err != nil {
			return nil, fmt.Errorf("set up %s: %w", in, err)
		}
		if _, err := b.runUntilCaughtUp(ctx, in); err != nil {
			return nil, err
		}
	}
	return all, b.db.exec(ctx, `ANALYZE pg_publication_rel`) // as autovacuum would
}

// configure writes the file, with the build's own init.
func (b *bench) configure(ctx context.Context, in installation, changes settings) error {
	if _, err := setupOutput(ctx, in.binary, b.initArgs(in)...); err != nil {
		return err
	}
	return b.adjust(ctx, in, changes)
}

func (b *bench) initArgs(in installation) []string {
	args := []string{"init", "--yes", "--name", in.prefix, "--dsn", b.relayDSN(), "--brokers", b.kafka.addr, "-o", in.config}
	if in.job != "" {
		args = append(args, "--for", in.job)
	}
	return args
}

// adjust edits the file of init, and creates the topic of its events.
func (b *bench) adjust(ctx context.Context, in installation, changes settings) error {
	all := settings{"admin.listen": ""}
	maps.Copy(all, changes)
	maps.Copy(all, in.settings)
	var entries []any
	err := copyConfig(in.config, in.config, func(file settings) {
		all.applyTo(file)
		entries, _ = file["outbox"].([]any)
		for _, entry := range entries {
			entry.(settings)["topic"] = eventTopic(in.prefix, "{aggregate_type}")
		}
	})
	if err != nil || len(entries) == 0 {
		return err
	}
	return b.kafka.createTopics(ctx, defaultPartitions, eventTopic(in.prefix, mixedAggregate))
}

// runScript runs the administrator's script.
func (b *bench) runScript(ctx context.Context, in installation) error {
	script, err := setupOutput(ctx, in.binary, fixArgs(in)...)
	if err != nil {
		return err
	}
	return b.psql(ctx, script)
}

func fixArgs(in installation) []string {
	return []string{"check", "--fix=sql", "--new-tables=function", "-c", in.config}
}

func (b *bench) psql(ctx context.Context, script []byte) error {
	psql := exec.CommandContext(ctx, "psql", "--no-psqlrc", "--quiet", "-v", "ON_ERROR_STOP=1", b.db.dsn)
	psql.Stdin = bytes.NewReader(script)
	if out, err := psql.CombinedOutput(); err != nil {
		return fmt.Errorf("run the script of check --fix: %w: %s", err, lastLines(out))
	}
	return nil
}

// setupOutput returns what a command prints. The command may report missing rights.
func setupOutput(ctx context.Context, binary string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil && cmd.ProcessState.ExitCode() != exitProblems {
		return nil, fmt.Errorf("%s: %w: %s", args[0], err, lastLines(stderr.Bytes()))
	}
	return out, nil
}

// copyConfig writes an edited copy of a file, which may replace the file.
func copyConfig(path, to string, edit func(settings)) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file := settings{}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return fmt.Errorf("parse %s: %w", path, err)
	}
	edit(file)
	if text, err = yaml.Marshal(file); err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o600)
}

// runUntilCaughtUp times walrelay from its start to its exit.
func (b *bench) runUntilCaughtUp(ctx context.Context, in installation) (usage, error) {
	before := cpuOf(b.kafka.pid)
	u, err := b.runTimed(ctx, in.binary, "run", "--until-caught-up", "-c", in.config)
	u.brokerCPU = cpuOf(b.kafka.pid) - before
	return u, err
}

// keepPosition lets a connector catch up, and returns a function that moves it back there.
//
// The slot's restart_lsn moves to the server's last checkpoint, as it would in a connector that has run for a while.
// Otherwise each run would decode the setup of all connectors again.
func (b *bench) keepPosition(ctx context.Context, in installation) (rewind func() error, err error) {
	if _, err := b.runUntilCaughtUp(ctx, in); err != nil {
		return nil, err
	}
	ofSlot := ` FROM pg_replication_slots WHERE slot_name = '` + in.slot() + `'`
	if err := b.db.waitUntil(ctx, "an inactive slot", `SELECT NOT active`+ofSlot); err != nil {
		return nil, err
	}
	if err := b.db.exec(ctx, `SELECT pg_replication_slot_advance(slot_name, confirmed_flush_lsn)`+ofSlot); err != nil {
		return nil, err
	}
	var lsn string
	kept, anchor := "kept_"+in.prefix, in.slot()+"_anchor"
	if err := b.db.conn.QueryRow(ctx, `SELECT lsn::text FROM pg_copy_logical_replication_slot($1, $2)`,
		in.slot(), kept).Scan(&lsn); err != nil {
		return nil, fmt.Errorf("copy slot %s: %w", in.slot(), err)
	}
	return func() error {
		if err := b.db.waitUntil(ctx, "an inactive slot", `SELECT NOT active`+ofSlot); err != nil {
			return err
		}
		// The connector's own anchor slot may have moved on.
		if err := errors.Join(b.db.dropSlots(ctx, anchor), b.db.exec(ctx, copySlot(kept, anchor))); err != nil {
			return err
		}
		out, err := exec.CommandContext(ctx, in.binary, "checkpoint", "set", "--lsn", lsn, "--yes", "-c", in.config).
			CombinedOutput()
		if err != nil {
			return fmt.Errorf("move %s back to %s: %w: %s", in, lsn, err, lastLines(out))
		}
		return b.db.exec(ctx, `DO $$ BEGIN ASSERT (SELECT count(DISTINCT (restart_lsn, confirmed_flush_lsn)) = 1`+ofSlot+
			` OR slot_name = '`+kept+`'), 'the slot is not where it was before the backlog'; END $$`)
	}, nil
}
