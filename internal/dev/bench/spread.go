package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"strings"
)

// The workloads in this file resemble an application: many tables with default topics, small transactions, and the role
// that the README sets up.
const (
	spreadRole   = "relay"
	spreadPerTxn = 10
)

// spreads are the ways in which rows are spread over the tables; see table_of in schema.sql.
func spreads() []string { return []string{oneTable, "even", "skewed"} }

// oneTable is for comparison: it has the same rows, transactions and role.
const oneTable = "one table"

func (b *bench) tablesOf(spread string) int {
	if spread == oneTable {
		return 1
	}
	return b.tables
}

// useSpread makes the job capture all tables of create_tables.
func (j *job) useSpread(dsn string, tables int) {
	j.partitions = tables * defaultPartitions
	j.pattern = `public\.orders[0-9]*`
	j.settings["source.tables"], j.settings["source.dsn"] = []string{"public.orders*"}, dsn
}

// createSpread resets the database to empty tables, and gives a new role the rights that "check --fix" prints.
func (b *bench) createSpread(ctx context.Context, tables int) error {
	if err := b.db.reset(ctx, fmt.Sprintf(`CALL create_tables(%d)`, tables-1), `ANALYZE pg_class, pg_attribute`,
		`DO $$ BEGIN CREATE ROLE `+spreadRole+` LOGIN PASSWORD '`+spreadRole+`';
		 EXCEPTION WHEN duplicate_object THEN NULL; END $$`); err != nil {
		return err
	}
	return b.withJob(ctx, "orders", func(j *job) error {
		j.useSpread(b.spreadDSN(), tables)
		j.settings["snapshot.mode"] = "initial"
		config, err := j.writeConfig()
		if err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, b.binary, "check", "--fix=sql", "-c", config)
		script, err := cmd.Output()
		if err != nil && cmd.ProcessState.ExitCode() != exitProblems {
			return fmt.Errorf("print the script for the role: %w", err)
		}
		return b.db.exec(ctx, strings.Split(string(script), "\n")...)
	})
}

func (b *bench) spreadDSN() string { return b.db.dsnOf(spreadRole) + "?sslmode=disable" }

func (b *bench) newSpreadBacklog(spread string) *backlog {
	l := b.newBacklog(b.rows, false)
	l.spread, l.tables, l.perTxn, l.dsn = spread, b.tablesOf(spread), spreadPerTxn, b.spreadDSN()
	return l
}

// tunedPeers returns the peers that can capture many tables.
func (b *bench) tunedPeers() (peers []peer) {
	for _, p := range b.peers {
		if d, ok := p.(*debezium); ok && d.tuned {
			peers = append(peers, d)
		}
	}
	return peers
}

// spreadSubjects returns the builds of walrelay, and then tunedPeers.
func (b *bench) spreadSubjects() (subjects []peer) {
	for _, r := range b.relays() {
		subjects = append(subjects, r)
	}
	return append(subjects, b.tunedPeers()...)
}

func (b *bench) spreadBacklog(ctx context.Context) error {
	for _, spread := range spreads() {
		if err := b.compare(ctx, spread, b.newSpreadBacklog(spread), b.minorRuns(), b.relays(), b.tunedPeers()...); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) spreadLatency(ctx context.Context) error {
	for _, spread := range spreads() {
		for run := range b.minorRuns() {
			for _, subject := range inTurn(run, b.spreadSubjects()) {
				if err := b.spreadLatencyOf(ctx, spread, subject); err != nil {
					return fmt.Errorf("%s: %w", subject, err)
				}
			}
		}
	}
	return nil
}

func (b *bench) spreadLatencyOf(ctx context.Context, spread string, subject peer) error {
	if err := b.createSpread(ctx, b.tablesOf(spread)); err != nil {
		return err
	}
	return b.withJob(ctx, "orders", func(j *job) error {
		j.useSpread(b.spreadDSN(), b.tablesOf(spread))
		j.latency = true
		topics := j.topics(b.tablesOf(spread))
		err := errors.Join(b.db.exec(ctx, createSlot(j.name)), b.kafka.createTopics(ctx, defaultPartitions, topics...))
		if err != nil {
			return err
		}
		if err := b.kafka.useTopics(ctx, defaultPartitions, topics...); err != nil {
			return err
		}
		p := &probe{
			insert: fmt.Sprintf(`SELECT insert_spread($1, %d, %d, '%s')`, b.seed, len(topics), spread),
			topic:  topics[0], moreTopics: topics[1:],
		}
		return subject.run(ctx, j, func(ctx context.Context, _ int) error {
			return b.withProbe(ctx, p, func(ctx context.Context) error {
				addCores := watchCores()
				v, err := p.measure(ctx, b.window)
				if err == nil {
					b.record(spread, subject.String(), addCores(v))
				}
				return err
			})
		})
	})
}

// spreadSnapshot times a first snapshot: walrelay from its start to its exit, and a peer from its first record to its
// last.
func (b *bench) spreadSnapshot(ctx context.Context) error {
	for _, spread := range spreads() {
		l := b.newSpreadBacklog(spread)
		l.rows /= 4
		if err := b.write(ctx, l); err != nil {
			return err
		}
		if err := b.db.exec(ctx, `VACUUM ANALYZE`, `CHECKPOINT`); err != nil {
			return err
		}
		for run := range b.minorRuns() {
			for _, subject := range inTurn(run, b.spreadSubjects()) {
				u, err := b.spreadSnapshotOf(ctx, l, subject)
				if err != nil {
					return fmt.Errorf("%s: %w", subject, err)
				}
				b.record(spread, subject.String(), u.per(l.rows))
			}
		}
	}
	return nil
}

func (b *bench) spreadSnapshotOf(ctx context.Context, l *backlog, subject peer) (u usage, err error) {
	err = b.withJob(ctx, "orders", func(j *job) (err error) {
		j.useSpread(b.spreadDSN(), l.tables)
		j.settings["snapshot.mode"] = "initial"
		topics := j.topics(l.tables)
		if err := b.kafka.createTopics(ctx, defaultPartitions, topics...); err != nil {
			return err
		}
		r, ours := subject.(relay)
		if !ours {
			return subject.run(ctx, j, b.timeDelivery(l.rows, &u, topics...))
		}
		maps.Copy(j.settings, r.settings)
		if u, err = b.command(ctx, j, r.binary, "run", "--until-caught-up"); err != nil {
			return err
		}
		return b.kafka.checkCount(ctx, l.rows, topics...)
	})
	return u, err
}

// smallTables times a whole first start on tables of one row each, from the start to the exit. It runs once, because
// creating the topics takes minutes.
func (b *bench) smallTables(ctx context.Context) error {
	tables := b.rows / 100
	for _, r := range b.relays() {
		if err := b.withTables(ctx, tables, func(j *job) error {
			broker := cpuOf(b.kafka.pid)
			u, err := b.command(ctx, j, r.binary, "run", "--until-caught-up")
			if err != nil {
				return err
			}
			b.record(fmt.Sprint(tables, " tables"), r.name, values{
				seconds: u.wall.Seconds(), peakMiB: float64(u.peakBytes) / (1 << 20), cpuSeconds: u.cpu.Seconds(),
				brokerCPU: (cpuOf(b.kafka.pid) - broker).Seconds(),
			})
			return b.kafka.checkCount(ctx, tables-1, j.topics(tables)...)
		}); err != nil {
			return fmt.Errorf("%s: %w", r, err)
		}
	}
	return nil
}
