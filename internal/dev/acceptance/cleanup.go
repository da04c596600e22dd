package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// reset removes the connectors as a user would.
func (t *trial) reset(ctx context.Context) (string, error) {
	if err := t.stopConnectors(); err != nil {
		return "", err
	}
	for _, job := range []string{events, tables} {
		// reset refuses until the server has noticed that the connector is gone.
		if err := t.await(ctx, func(ctx context.Context) error {
			_, err := t.program.command(ctx, "reset", "--yes", "-c", t.program.file(job))
			return err
		}); err != nil {
			return "", err
		}
	}
	return "both connectors are removed", nil
}

func (t *trial) stopConnectors() error {
	return errors.Join(t.program.stop(events, syscall.SIGTERM), t.program.stop(tables, syscall.SIGTERM))
}

// remove needs no file and no walrelay, so it works after any failure. The slots go first, because they retain WAL.
func (t *trial) remove(ctx context.Context) (string, error) {
	if t.options.clean == "" {
		t.report.note("removing what the trial has made")
	}
	err := errors.Join(t.stopConnectors(), t.await(ctx, t.dropSlots), t.await(ctx, t.dropSchema), t.deleteTopics(ctx))
	if t.program.dir != "" {
		err = errors.Join(err, os.RemoveAll(t.program.dir))
	}
	if err != nil {
		return "", fmt.Errorf("%w\nfix that, and repeat the command with CLEAN=%s", err, t.id)
	}
	return "no slot, publication, table or topic of the trial is left", nil
}

// dropSlots fails while one of the slots is in use.
func (t *trial) dropSlots(ctx context.Context) error {
	_, err := t.app.query(ctx, `SELECT slot_name::text || pg_drop_replication_slot(slot_name)::text FROM pg_replication_slots
WHERE database = current_database() AND starts_with(slot_name, $1)`, t.id.schema()+"_")
	if err != nil {
		return fmt.Errorf("drop the trial's slots: %w", err)
	}
	return nil
}

func (t *trial) dropSchema(ctx context.Context) error {
	err := t.app.with(ctx, func(conn *pgx.Conn) error {
		drops, err := texts(ctx, conn,
			"SELECT format('DROP PUBLICATION %I', pubname) FROM pg_publication WHERE starts_with(pubname, $1)", t.id.schema()+"_")
		if err != nil {
			return err
		}
		// Without CASCADE, an object that somebody else has built on the tables makes this fail instead of vanishing.
		drops = append(drops, t.app.sql("DROP TABLE IF EXISTS @.accounts, @.entries, @.trial_outbox; DROP SCHEMA IF EXISTS @"))
		_, err = conn.Exec(ctx, strings.Join(drops, "; "))
		return err
	})
	if err != nil {
		return fmt.Errorf("drop the trial's publications and schema %s: %w", t.id.schema(), err)
	}
	return nil
}

func (t *trial) deleteTopics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	k, err := t.target.spec.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	admin := kadm.NewClient(k.Client)
	all, err := admin.ListTopics(ctx)
	if err != nil {
		return fmt.Errorf("list the topics: %w", err)
	}
	ours := slices.DeleteFunc(all.Names(), func(topic string) bool { return !strings.HasPrefix(topic, t.id.prefix()) })
	deleted, err := admin.DeleteTopics(ctx, ours...)
	if err != nil {
		return fmt.Errorf("delete the topics that begin with %s: %w", t.id.prefix(), err)
	}
	var faults []error
	for _, d := range deleted.Sorted() {
		if d.Err != nil && !errors.Is(d.Err, kerr.UnknownTopicOrPartition) { // reset has just deleted some
			faults = append(faults, fmt.Errorf("delete topic %s: %w", d.Topic, d.Err))
		}
	}
	return errors.Join(faults...)
}
