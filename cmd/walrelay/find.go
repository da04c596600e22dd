package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/command/find"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
)

// findFlags are the flags of the find command.
type findFlags struct {
	event   string
	records int
	since   string
	maxRead string
	output  choice
}

// newFindCommand returns the find command, which says where one row or event is.
func newFindCommand(a *app) *cobra.Command {
	var f findFlags
	cmd := &cobra.Command{
		Use:   "find [-c FILE] TABLE (KEY... | --event ID)",
		Short: "Say where one row or event is, or why it has no record",
		Long: "Shows a row as it would be sent, its newest records and its dead letters. If it\n" +
			"has no record, gives the reason and the next step. KEY is a value as the table\n" +
			"has it, or column=value for each column of the key. It changes nothing, and\n" +
			"shows no hidden value.\n\n" +
			"Exit code 0: delivered, also as a delete, or left out by the file; 3: missing,\n" +
			"different or a dead letter; 4: waiting, or not known; 1: failed.",
		Example: "  walrelay find -c shop.yaml orders 4711\n" +
			"  walrelay find -c shop.yaml order_lines order_id=4711 line=2 -n 10\n" +
			"  walrelay find -c shop-events.yaml outbox --event 4711 -o json",
		RunE: func(cmd *cobra.Command, args []string) error { return a.find(cmd.Context(), args, f) },
	}
	flags := cmd.Flags()
	a.addConfigFlag(flags)
	flags.StringVar(&f.event, "event", "", "find the event of an outbox that has this `ID`")
	flags.IntVarP(&f.records, "records", "n", 1, "show the newest `N` records")
	flags.StringVar(&f.since, "since", "", "read no record from before `TIME`, such as 2026-12-01T08:00:00Z or 1h")
	flags.StringVar(&f.maxRead, "max-read", "1GiB", "read at most this `SIZE` of uncompressed records")
	addOutputFlag(flags, &f.output)
	return cmd
}

// options returns the part of the options that the command line gives, or all its errors.
func (f findFlags) options(args []string) (o find.Options, _ error) {
	var errs []error
	switch {
	case len(args) == 0, len(args) == 1 && f.event == "":
		errs = append(errs, errors.New("give a table and a key, or an outbox and --event ID"))
	case len(args) > 1 && f.event != "":
		errs = append(errs, errors.New("give either a key or --event, not both"))
	default:
		o.Table, o.Key, o.Event = args[0], args[1:], f.event
	}
	if f.records < 1 {
		errs = append(errs, fmt.Errorf("-n %d: must be at least 1", f.records))
	}
	size, err := config.ParseSize(f.maxRead)
	if err == nil && size <= 0 {
		err = errors.New("must be positive; write for example 10GiB")
	}
	if err != nil {
		errs = append(errs, fmt.Errorf("--max-read: %w", err))
	}
	o.Records, o.MaxRead = f.records, int64(size)
	o.Since, err = parseTime("--since", f.since)
	return o, errors.Join(append(errs, err)...)
}

func (a *app) find(ctx context.Context, args []string, f findFlags) error {
	o, err := f.options(args)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	c, err := a.readConfig()
	if err != nil {
		return err
	}
	if o.Options, err = verifyOptions(c, a); err != nil {
		return err
	}
	o.Timeout, o.Polling = find.DefaultTimeout, c.Source.Mode == config.ModePolling
	o.EventTopics = wiring.EventTopicGlobs(c)
	o.Redact, o.Local = c.Redactor().Replace, a.local
	answer, err := find.Run(ctx, o)
	if err != nil {
		return err
	}
	if err := a.printResult(f.output, answer, answer.Text()); err != nil {
		return err
	}
	switch answer.Result {
	case find.Delivered, find.Excluded:
		return nil
	case find.Waiting, find.Unknown:
		return commandExit(exitRefused)
	}
	return commandExit(exitDifference)
}
