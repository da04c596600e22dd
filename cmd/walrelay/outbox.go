package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/outbox"
	"github.com/walrelay/walrelay/router/bindings"
)

// newOutboxCommand returns the outbox command, for the maintenance of outbox tables.
func newOutboxCommand(a *app) *cobra.Command {
	return newGroup("outbox", "Clean outbox tables, or replay and skip events", newOutboxCleanCommand(a),
		newOutboxReplayCommand(a), newOutboxSkipCommand(a))
}

type cleanFlags struct {
	olderThan      string
	batch          int
	dropPartitions bool
	output         choice
}

func newOutboxCleanCommand(a *app) *cobra.Command {
	var f cleanFlags
	cmd := &cobra.Command{
		Use:   "clean [-c FILE] [--older-than 7d] [--batch 10000] [--drop-partitions]",
		Short: "Delete published outbox rows",
		Long: "Deletes published rows from the configured outbox tables, one transaction per\n" +
			"batch. It is safe to run while the connector is running. outbox[].published\n" +
			"defines which rows are published. Unpublished rows are never deleted, whatever\n" +
			"their age. If it is unclear which rows of a table are published, that table is\n" +
			"left alone, and the exit code is 4.",
		Example: "  walrelay outbox clean -c walrelay.yaml\n" +
			"  walrelay outbox clean -c walrelay.yaml --older-than 36h --drop-partitions",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.cleanOutbox(cmd.Context(), f) },
	}
	a.addConfigFlag(cmd.Flags())
	flags := cmd.Flags()
	flags.StringVar(&f.olderThan, "older-than", "7d",
		"delete rows published more than `DURATION` ago (7d, 36h, 0s); uses the mark if it is a timestamp")
	flags.IntVar(&f.batch, "batch", 10000, "delete at most `N` rows at a time")
	flags.BoolVar(&f.dropPartitions, "drop-partitions", false,
		"drop partitions whose time range has ended and whose rows are all published and old enough")
	addOutputFlag(flags, &f.output)
	return cmd
}

func (a *app) cleanOutbox(ctx context.Context, f cleanFlags) error {
	age, err := config.ParseDurationFlag(f.olderThan)
	if err != nil || age < 0 {
		return &exitError{exitUsage, fmt.Errorf("--older-than %s: want a duration such as 7d, 36h or 0s", f.olderThan)}
	}
	if f.batch < 1 {
		return &exitError{exitUsage, fmt.Errorf("--batch %d: must be 1 or more", f.batch)}
	}
	c, err := a.loadConfig()
	if err != nil {
		return err
	}
	o, log, err := a.loggedSpec(c)
	if err != nil {
		return err
	}
	if len(o.Publications.Outbox) == 0 {
		return &exitError{exitUsage, errors.New("the configuration names no outbox table; list them under outbox")}
	}
	tables := outbox.Config{Entries: o.Publications.Outbox, Policies: o.After, Router: o.Router}
	tables.Mappings = storedMappings(ctx, o, c.Source.Mode == config.ModePolling, log)
	list, err := outbox.CleanAll(ctx, o.ConnectPrimary, tables,
		outbox.CleanOptions{OlderThan: age, Batch: f.batch, DropPartitions: f.dropPartitions})
	return errors.Join(err, a.printResult(f.output, list, cleanedText(list)))
}

func cleanedText(list []outbox.Cleaned) string {
	var b strings.Builder
	for _, c := range list {
		fmt.Fprintf(&b, "%s: %d rows deleted", quoting.Terminal(c.Table), c.Deleted)
		if len(c.Dropped) > 0 {
			fmt.Fprintf(&b, ", %d partitions dropped: %s", len(c.Dropped), quoting.Terminal(strings.Join(c.Dropped, ", ")))
		}
		b.WriteByte('\n')
		for _, left := range c.Left {
			fmt.Fprintf(&b, "  partition %s\n", quoting.Terminal(left))
		}
	}
	return b.String()
}

// mappingsTimeout limits how long outbox clean waits for Kafka, which it can do without.
const mappingsTimeout = 10 * time.Second

// storedMappings returns a function for outbox.Config.Mappings.
func storedMappings(ctx context.Context, o connector.Spec, polls bool, log zerolog.Logger) func() *bindings.Mappings {
	if polls && !o.EventsWait { // such a connector stores nothing
		return nil
	}
	book, err := loadMappings(ctx, o)
	if err != nil {
		log.Warn().Err(err).Msg("cannot read the outbox mappings from Kafka; columns are found by their current names")
	}
	return book.Copy
}

func loadMappings(ctx context.Context, o connector.Spec) (*bindings.Mappings, error) {
	ctx, cancel := context.WithTimeout(ctx, mappingsTimeout)
	defer cancel()
	k, err := o.OpenKafka(ctx)
	if err != nil {
		return nil, err
	}
	defer k.Close()
	stored, err := k.Store.LoadMappings(ctx)
	return bindings.NewMappings(stored), err
}
