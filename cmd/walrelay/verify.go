package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/command/request"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/tables/verify"
)

// minMemory is the lowest memory limit that verify sets for the garbage collector. Kafka fetch responses use most
// of it.
const minMemory = 48 << 20

// verifyFlags are the flags of the verify command.
type verifyFlags struct {
	tables  []string
	sample  int
	jobs    int
	tempDir string
	memory  string
	timeout time.Duration
	repair  bool
	accept  bool
	quiet   bool
	output  choice
}

// newVerifyCommand returns the verify command, which compares topics with tables.
func newVerifyCommand(a *app) *cobra.Command {
	var f verifyFlags
	cmd := &cobra.Command{
		Use:   "verify [-c FILE...] [--table T] [--sample N] [--repair] [--accept-duplicates]",
		Short: "Compare the topics with the tables, while the connector runs",
		Long: "Compares each table, as of one moment, with the records committed up to that\n" +
			"moment. Lists missing, extra and different keys, and duplicate records. Each\n" +
			"row of an outbox table must have exactly one event. The comparison is exact on a\n" +
			"live system, changes nothing, and uses bounded memory plus temporary files.\n\n" +
			"With --repair, the running connector then sends the rows and deletes that differ, and\n" +
			"those tables are compared again. Events that are dead letters are sent too, if their\n" +
			"cause is gone. Other missing events are sent only with --table.\n" +
			"Duplicates stay in a topic. After --accept-duplicates, only later ones are differences.\n\n" +
			"Exit code 0: no difference; 3: differences; 4: a table could not be compared,\n" +
			"for example because its snapshot is not done; 1: failed.",
		Example: "  walrelay verify -c shop-events.yaml shop.yaml\n" +
			"  walrelay verify -c walrelay.yaml --table public.orders -o json\n" +
			"  walrelay verify -c walrelay.yaml --sample 10000",
		Args: moreFiles,
		RunE: func(cmd *cobra.Command, args []string) error { return a.verifyFiles(cmd, args, f) },
	}
	a.addConfigFlag(cmd.Flags())
	flags := cmd.Flags()
	flags.StringArrayVar(&f.tables, "table", nil,
		"compare table `T` (schema.table, spelled as in the catalog, without SQL quotes); may be repeated (default "+
			"all captured tables)")
	flags.IntVar(&f.sample, "sample", 0, "compare `N` keys of each table, chosen by hash; 0: all")
	flags.StringVar(&f.tempDir, "temp-dir", "",
		"`DIR` for rows that do not fit in memory (default the system's temporary directory)")
	flags.StringVar(&f.memory, "memory", "256MiB", "`SIZE` of the rows held in memory")
	flags.IntVar(&f.jobs, "jobs", 4, "read at most `N` tables at the same time; each needs 64MiB of --memory")
	addDurationFlag(flags, &f.timeout, "timeout", verify.DefaultTimeout, "how long to wait for the connector to catch up")
	flags.BoolVar(&f.repair, "repair", false, "have the running connector send what differs, and nothing else")
	flags.BoolVar(&f.accept, "accept-duplicates", false,
		"no longer count the doubled and disordered records that this run finds; a note still shows them")
	flags.BoolVar(&f.quiet, "quiet", false,
		"print no line for a table that is equal and has no note, and log only warnings")
	addOutputFlag(flags, &f.output)
	return cmd
}

func (a *app) verifyFiles(cmd *cobra.Command, args []string, f verifyFlags) error {
	memory, err := config.ParseSize(f.memory)
	if err != nil {
		err = fmt.Errorf("--memory: %w", err)
	}
	if err := errors.Join(err, f.validate()); err != nil {
		return &exitError{exitUsage, err}
	}
	ctx, set := cmd.Context(), a.loadFiles(args, f.output)
	if len(set.files) > 1 && len(f.tables) > 0 {
		return &exitError{exitUsage, errors.New("--table takes one file; give -c only the file that sends the table")}
	}
	set.eventsFirst()
	set.report(ctx, func(r *fileRun) error { return r.verify(ctx, r.config, f, int64(memory)) })
	return set.finish(cmd)
}

func (a *app) verify(ctx context.Context, c config.Config, f verifyFlags, memory int64) error {
	if c.Source.Mode == config.ModePolling {
		return a.repairPolled(ctx, c, f)
	}
	o, err := verifyOptions(c, a)
	if err != nil {
		return err
	}
	o.Tables, o.Sample, o.TempDir, o.Memory, o.Timeout = f.tables, f.sample, f.tempDir, memory, f.timeout
	// Collect garbage before the process exceeds --memory.
	debug.SetMemoryLimit(min(debug.SetMemoryLimit(-1), max(memory, minMemory)))
	o.Jobs, o.Repair = f.jobs, f.repair
	progress, began := a.newProgressLine(), time.Now()
	if (progress.terminal != nil || f.quiet) && c.Log.Level == zerolog.LevelInfoValue {
		o.Logger = o.Logger.Level(zerolog.WarnLevel) // the bar replaces two lines per table
	}
	o.OnProgress = func(p verify.Progress) {
		progress.show(fmt.Sprintf("%s  %d of %d tables%s", bar(p.Part), p.Done, p.Tables,
			timeLeft(p.Part, time.Since(began))))
	}
	report, err := verify.Run(ctx, o)
	progress.clear()
	if err != nil {
		return err
	}
	var repairErr error // the differences are printed in any case
	if o.OnProgress = nil; f.repair {
		repairErr = repair(ctx, o, report, int64(c.Audit.RepairLimit))
	}
	if f.repair && repairErr == nil {
		repairErr = sendUndelivered(ctx, o, report)
	}
	if f.accept && repairErr == nil {
		repairErr = acceptDuplicates(ctx, o, report, began)
	}
	if f.output.value == "json" {
		err = printJSON(a.stdout, report)
	} else if err = report.At(a.local).Write(a.stdout, f.quiet); err != nil {
		err = fmt.Errorf("print the report: %w", err)
	}
	switch {
	case err != nil, repairErr != nil:
		return cmp.Or(repairErr, err)
	case report.Differences > 0:
		return &exitError{exitDifference, fmt.Errorf("%d differences between topics and tables", report.Differences)}
	case report.Refused+report.Incomplete > 0:
		return &exitError{
			exitRefused,
			fmt.Errorf("%d of %d tables could not be compared, for the reasons above", report.Refused+report.Incomplete,
				len(report.Tables)),
		}
	}
	return nil
}

// repair has the connector repair the tables with differences, and updates their part of the report.
func repair(ctx context.Context, o verify.Options, report *verify.Report, limit int64) error {
	if o.Tables = report.Repairable(limit, len(o.Tables) > 0); len(o.Tables) == 0 {
		return nil
	}
	o.Logger.Info().Strs("tables", o.Tables).
		Msg("waiting for the connector to repair; walrelay status shows what it waits for")
	if err := request.Repair(ctx, o.Spec, o.Tables, o.Timeout); err != nil {
		return err
	}
	again, err := verify.Run(ctx, o)
	if err == nil {
		report.Repaired(again)
	}
	return err
}

// acceptDuplicates has the connector accept the duplicates up to a time, and updates their tables' part of the report.
func acceptDuplicates(ctx context.Context, o verify.Options, report *verify.Report, until time.Time) error {
	if o.Tables = report.WithDuplicates(); len(o.Tables) == 0 {
		return nil
	}
	if err := request.AcceptDuplicates(ctx, o.Spec, o.Tables, until, o.Timeout); err != nil {
		return err
	}
	again, err := verify.Run(ctx, o)
	if err == nil {
		report.Replace(again)
	}
	return err
}

// validate returns all flag errors at once.
func (f verifyFlags) validate() error {
	var errs []error
	if f.sample < 0 {
		errs = append(errs, fmt.Errorf("--sample %d: must be positive, or 0 for all keys", f.sample))
	}
	if f.accept && f.sample > 0 {
		errs = append(errs, errors.New("--accept-duplicates would also accept those outside of --sample; leave that out"))
	}
	if f.jobs < 1 {
		errs = append(errs, fmt.Errorf("--jobs %d: must be at least 1", f.jobs))
	}
	if f.timeout <= 0 {
		errs = append(errs, fmt.Errorf("--timeout %s: must be positive", f.timeout))
	}
	return errors.Join(errs...)
}

// verifyOptions turns the configuration into a comparison's options.
func verifyOptions(c config.Config, a *app) (verify.Options, error) {
	o, log, err := a.loggedSpec(c)
	if err != nil {
		return verify.Options{}, err
	}
	v := wiring.Comparison(o, log)
	if o.EventsWait {
		v.WaitingEvent = askWaitingEvent(c)
	}
	for _, outbox := range c.Outbox {
		if outbox.Prefix != "" {
			v.Messages = append(v.Messages, outbox.Prefix)
		}
	}
	return v, nil
}
