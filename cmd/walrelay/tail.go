package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
)

// newTailCommand returns the tail command, which prints the last records.
func newTailCommand(a *app) *cobra.Command {
	var o tail.Options
	var output choice
	cmd := &cobra.Command{
		Use:   "tail [-c FILE] [TABLE or TOPIC ...] [-n N] [-f]",
		Short: "Print the last records, and follow new ones",
		Long: "Prints the last committed records of the given tables or topics, by default of all the\n" +
			"connector's topics. It changes nothing and does not connect to PostgreSQL.",
		Example: "  walrelay tail -c walrelay.yaml -f\n  walrelay tail -c walrelay.yaml public.orders -n 100 -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			noColor, _ := a.env("NO_COLOR")
			o.Names = args
			o.Print = tail.Printer(unescaped(a.stdout), output.value, noColor == "" && isTerminal(a.stdout))
			return a.tail(cmd.Context(), o)
		},
	}
	flags := cmd.Flags()
	a.addConfigFlag(flags)
	flags.IntVarP(&o.Last, "records", "n", 10, "print the last `N` records")
	flags.BoolVarP(&o.Follow, "follow", "f", false, "continue with new records until interrupted")
	addOutputFlag(flags, &output)
	return cmd
}

func (a *app) tail(ctx context.Context, o tail.Options) error {
	if o.Last < 0 {
		return &exitError{exitUsage, fmt.Errorf("-n %d: must be 0 or more", o.Last)}
	}
	c, err := a.loadConfig()
	if err != nil {
		return err
	}
	o.Notify = func(message string) { _, _ = fmt.Fprintln(a.stderr, "walrelay:", c.Redactor().Replace(message)) }
	return runTail(ctx, c, credentials.New(c, zerolog.Nop()), o)
}

// runTail serves the command and the status page.
func runTail(ctx context.Context, c config.Config, creds *credentials.Provider, o tail.Options) error {
	spec, err := wiring.SpecWith(creds, c, zerolog.Nop())
	if err != nil {
		return err
	}
	o.Checkpoint, o.Router, o.Events = spec.Checkpoint, spec.Router, wiring.EventTopicGlobs(c)
	o.Registry = wiring.RegistryOf(spec.Router)
	k, err := spec.OpenKafka(ctx)
	if err != nil {
		return err
	}
	defer k.Close()
	if err = tail.Run(ctx, k.Client, o); errors.Is(err, tail.ErrNoTopic) {
		return &exitError{exitRefused, err}
	}
	return err
}
