package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/replay"
)

type outboxReplayFlags struct {
	replayFlags
	where  string
	all    bool
	topics []string
}

// newOutboxReplayCommand returns the command that sends the rows of an outbox again.
func newOutboxReplayCommand(a *app) *cobra.Command {
	var f outboxReplayFlags
	cmd := &cobra.Command{
		Use:   "replay [-c FILE] --table T (--where SQL | --all) [--topic-prefix P | --in-place [--topic TOPIC]... [--yes]] [--dry-run]",
		Short: "Send the rows of an outbox table again, as events",
		Long: "Sends the chosen rows as events, with their ids and a replay header, while the\n" +
			"connector runs. They go to separate topics, which walrelay replay --clean deletes.\n\n" +
			"--in-place sends only the events that the live topics lack, so it is safe to repeat\n" +
			"and to interrupt. The exit code is 4 if some rows could not be sent.",
		Example: "  walrelay outbox replay -c walrelay.yaml --table public.outbox --all\n" +
			"  walrelay outbox replay -c walrelay.yaml --table public.outbox --where \"id = 4711\" --in-place",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.replayOutbox(cmd.Context(), f) },
	}
	a.addConfigFlag(cmd.Flags())
	flags := cmd.Flags()
	flags.StringArrayVar(&f.tables, "table", nil, "the outbox table `T` (schema.table; public. is optional)")
	flags.StringVar(&f.where, "where", "", "only the rows that meet this `SQL` condition")
	flags.BoolVar(&f.all, "all", false, "every row")
	flags.StringVar(&f.prefix, "topic-prefix", "",
		"value of {prefix} in topic names; prepended to names without it (default replay.ID)")
	flags.BoolVar(&f.inPlace, "in-place", false, "send to the live topics the events that they lack")
	flags.StringArrayVar(&f.topics, "topic", nil, "with --in-place, only the rows of this `TOPIC` (repeatable)")
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	flags.BoolVar(&f.dryRun, "dry-run", false, "count the events and check the rights; change nothing")
	addOutputFlag(flags, &f.output)
	cmd.MarkFlagsMutuallyExclusive("topic-prefix", "in-place")
	cmd.MarkFlagsMutuallyExclusive("where", "all")
	return cmd
}

// validate returns all flag errors at once.
func (f outboxReplayFlags) validate() error {
	var errs []error
	if len(f.tables) != 1 {
		errs = append(errs, errors.New("name one outbox with --table, such as --table public.outbox"))
	}
	if strings.TrimSpace(f.where) == "" && !f.all { // an empty variable in a script must not choose every row
		errs = append(errs, errors.New("choose rows with a condition in --where, or every row with --all"))
	}
	if len(f.topics) > 0 && !f.inPlace {
		errs = append(errs, errors.New("--topic needs --in-place"))
	}
	return errors.Join(errs...)
}

func (a *app) replayOutbox(ctx context.Context, f outboxReplayFlags) error {
	ctx, release := cancelOnHangup(ctx) // an open transaction would stall the consumers until it times out
	defer release()
	if err := f.validate(); err != nil {
		return &exitError{exitUsage, err}
	}
	c, err := a.loadWALConfig("which stores no position: to publish outbox rows again, clear their published mark")
	if err != nil {
		return err
	}
	o := replay.OutboxOptions{Table: glob.Qualify(f.tables[0]), Where: f.where, Topics: f.topics}
	if o.Options, err = a.replayOptions(c, f.replayFlags); err != nil {
		return err
	}
	if o.EventsWait {
		o.WaitingEvent = askWaitingEvent(c)
	}
	o.Confirm = func() error {
		if f.yes {
			return nil
		}
		return a.confirm(ctx, "Each chosen event that the live topics lack is sent to them, after newer events of its\n"+
			"aggregate. That includes expired events, which consumers may have had. Pending rows are\n"+
			"then marked or deleted like delivered ones. --dry-run counts the events.\nSend them?")
	}
	line := a.newProgressLine()
	show, limiter := line.steps(), connect.LogLimiter{Interval: progressInterval}
	limiter.Allow(time.Now()) // a short run logs no progress
	o.OnProgress = func(step string, done, total int64) {
		if line.terminal == nil && limiter.Allow(time.Now()) {
			o.Logger.Info().Str("replay", o.ID).Str("step", step).Int64("done", done).Msg("replay in progress")
		}
		if total == 0 && done > 0 {
			step = fmt.Sprintf("%s: %d", step, done)
		}
		show(step, int(done), int(total))
	}
	o.Logger.Info().Str("replay", o.ID).Str("prefix", o.Prefix).Bool("dry_run", o.DryRun).Msg("replay started")
	report, err := replay.RunOutbox(ctx, o)
	line.clear()
	if err != nil {
		return err
	}
	if err := a.printResult(f.output, report, a.outboxReplayText(report)); err != nil {
		return err
	}
	if unsent := report.Similar.Count + report.DeadLetters.Count + report.Invalid.Count; unsent > 0 {
		return &exitError{exitRefused, fmt.Errorf("%d of %d rows cannot be sent", unsent, report.Rows)}
	}
	return nil
}

func (a *app) outboxReplayText(r replay.OutboxReport) string {
	var b strings.Builder
	verb, file := "sent", quoting.Shell(a.configFile)
	if r.DryRun {
		verb = "would send"
	}
	fmt.Fprintf(&b, "replay %s %s %d events for %d rows of %s\n", r.ID, verb, r.Records, r.Rows, quoting.Terminal(r.Table))
	for _, t := range r.Topics {
		fmt.Fprintf(&b, "  %s: %d records\n", t.Topic, t.Records)
	}
	if r.InPlace {
		fmt.Fprintf(&b, "  %d events are in the live topics already\n", r.Present)
	}
	unsent := func(u replay.Unsent, why, remedy string) {
		if u.Count > 0 {
			fmt.Fprintf(&b, "  not sent: %d rows %s, such as: %s\n    %s\n", u.Count, why, quoting.Terminal(u.First), remedy)
		}
	}
	unsent(r.Similar, "may be in Kafka with other content, another id or in a former topic, or have been lost to compaction",
		"if consumers lack such an event, send it without --in-place, or insert it with a new id")
	unsent(r.DeadLetters, "have a dead letter",
		"unless they were dismissed, send them with: "+strings.Replace(advise.Repair, "FILE", file, 1))
	unsent(r.Invalid, "are no valid events", "correct those rows, and repeat the command for them")
	if !r.DryRun && !r.InPlace {
		fmt.Fprintf(&b, "Once consumers have read it, clean up: walrelay replay -c %s --clean %s\n", file, r.ID)
	}
	return b.String()
}
