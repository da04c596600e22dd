package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/replay"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/router"
)

type replayFlags struct {
	fromLSN, toLSN, fromTime, toTime string
	tables                           []string
	prefix                           string
	yes, dryRun                      bool
	resume, clean                    string
	output                           choice
	inPlace                          bool // only for the events of an outbox
}

// newReplayCommand returns the replay command, which delivers a range of the WAL again.
func newReplayCommand(a *app) *cobra.Command {
	var f replayFlags
	cmd := &cobra.Command{
		Use: "replay [-c FILE] (--from-lsn L | --from-time T) [--to-lsn L | --to-time T] [--table T] " +
			"[--topic-prefix P] [--dry-run] [--resume ID]",
		Short: "Deliver a range of the WAL again, while the connector runs",
		Long: "Delivers a range of the WAL again. It uses a copy of the anchor slot and its own\n" +
			"transactional id, so the connector keeps running. The records equal the originals,\n" +
			"plus a replay header; docs/how-to/send-data-again.md#limits has the exceptions. They go\n" +
			"to separate topics.\n\n" +
			"--from-lsn replays what was committed after that LSN. To start at a record, give\n" +
			"its commit_lsn or position. Snapshot rows are not in the WAL; use\n" +
			"walrelay snapshot to read them again.",
		Example: "  walrelay replay -c walrelay.yaml --from-lsn 0/1A2B3C8 --dry-run\n" +
			"  walrelay replay -c walrelay.yaml --from-time 2026-12-01T08:00:00Z --to-time 2026-12-01T09:00:00Z " +
			"--table public.orders\n" +
			"  walrelay replay -c walrelay.yaml --clean shop.20261201-091500-k3xq7a",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("clean") {
				return a.cleanReplay(cmd.Context(), f)
			}
			return a.replay(cmd.Context(), f)
		},
	}
	a.addConfigFlag(cmd.Flags())
	flags := cmd.Flags()
	flags.StringVar(&f.fromLSN, "from-lsn", "", "start after this LSN: `X/Y`, a decimal number or a record's position")
	flags.StringVar(&f.toLSN, "to-lsn", "", "end at this LSN: `X/Y`, a decimal number or a record's position")
	flags.StringVar(&f.fromTime, "from-time", "",
		"begin with the first transaction committed at this `time` or later (RFC 3339, or 1h for an hour ago)")
	flags.StringVar(&f.toTime, "to-time", "",
		"end with the last transaction committed at this `time` or before (RFC 3339)")
	flags.StringArrayVar(&f.tables, "table", nil, "only table `T` (schema.table; public. is optional); may be repeated")
	flags.StringVar(&f.prefix, "topic-prefix", "",
		"value of {prefix} in topic names; prepended to names without it (default replay.ID)")
	flags.BoolVar(&f.yes, "yes", false, "do not ask before --clean deletes the topics")
	flags.BoolVar(&f.dryRun, "dry-run", false, "count the records and check the rights; change nothing")
	flags.StringVar(&f.resume, "resume", "", "resume the interrupted replay `ID`, with the same range")
	flags.StringVar(&f.clean, "clean", "", "delete the topics of the replay `ID`, instead of replaying")
	addOutputFlag(flags, &f.output)
	cmd.MarkFlagsMutuallyExclusive("from-lsn", "from-time")
	cmd.MarkFlagsMutuallyExclusive("to-lsn", "to-time")
	cmd.MarkFlagsOneRequired("from-lsn", "from-time", "clean")
	for _, other := range []string{
		"from-lsn", "from-time", "to-lsn", "to-time", "table", "topic-prefix", "dry-run", "resume",
	} {
		cmd.MarkFlagsMutuallyExclusive("clean", other)
	}
	return cmd
}

// parseLSN reads X/Y, a decimal number as in Debezium's source.lsn, or a record's position, whose seq is ignored.
func parseLSN(flag, s string) (checkpoint.LSN, error) {
	if s == "" {
		return 0, nil
	}
	if lsn, err := checkpoint.ParseLSN(s); err == nil && lsn > 0 {
		return lsn, nil
	}
	if n, err := strconv.ParseUint(s, 10, 64); err == nil && n > 0 && s[0] != '0' { // 0… is half a position, in hex
		return checkpoint.LSN(n), nil
	}
	if lsn, _, _, err := checkpoint.ParseHeader(s); err == nil && lsn > 0 {
		return lsn, nil
	}
	return 0,
		&exitError{
			exitUsage, fmt.Errorf("%s %q is neither an LSN, such as 0/1A2B3C8, nor a record's position", flag, s),
		}
}

// parseRange parses the four range flags and returns all errors at once.
func (f replayFlags) parseRange() (r replay.Range, err error) {
	var errs [4]error
	r.From, errs[0] = parseLSN("--from-lsn", f.fromLSN)
	r.To, errs[1] = parseLSN("--to-lsn", f.toLSN)
	r.FromTime, errs[2] = parseTime("--from-time", f.fromTime)
	r.ToTime, errs[3] = parseTime("--to-time", f.toTime)
	if err := errors.Join(errs[:]...); err != nil {
		return r, &exitError{exitUsage, err}
	}
	if r.To > 0 && r.To < r.From || !r.ToTime.IsZero() && r.ToTime.Before(r.FromTime) {
		return r, &exitError{exitUsage, errors.New("the range ends before it begins; swap its start and end")}
	}
	for _, t := range f.qualifiedTables() {
		if schema, name, _ := strings.Cut(t, "."); schema == "" || name == "" {
			errs[0] = errors.Join(errs[0],
				fmt.Errorf("--table %q must have the form schema.table, such as public.orders", t))
		}
	}
	if errs[0] != nil {
		return r, &exitError{exitUsage, errs[0]}
	}
	return r, nil
}

// qualifiedTables returns the values of --table as schema.table.
func (f replayFlags) qualifiedTables() (names []string) {
	for _, name := range f.tables {
		names = append(names, glob.Qualify(name))
	}
	return names
}

// noReplay explains why polling mode has no replay.
const noReplay = "which reads no WAL to replay: to publish outbox rows again, clear their published mark"

func (a *app) cleanReplay(ctx context.Context, f replayFlags) error {
	if router.ValidTopicName(f.clean) != nil {
		return &exitError{exitUsage, fmt.Errorf("--clean %q is not the id that a replay has printed", f.clean)}
	}
	c, err := a.loadWALConfig(noReplay)
	if err != nil {
		return err
	}
	o, err := a.replayOptions(c, f)
	if err != nil {
		return err
	}
	done, err := replay.Clean(ctx, o, func(found replay.Cleanup) error {
		if f.yes {
			return nil
		}
		return a.confirm(ctx, fmt.Sprintf("These topics belong to replay %s:\n  %s\nDelete them with their records?",
			o.ID, strings.Join(found.Deleted, "\n  ")))
	})
	if err != nil {
		return err
	}
	text := "deleted " + strings.Join(done.Deleted, ", ") + "\n"
	if len(done.Kept) > 0 {
		text += "kept " + strings.Join(done.Kept, ", ") + ": these topics may have other records too\n"
	}
	return a.printResult(f.output, done, text)
}

func (a *app) replay(ctx context.Context, f replayFlags) error {
	ctx, release := cancelOnHangup(ctx) // an open transaction would stall the consumers until it times out
	defer release()
	r, err := f.parseRange()
	if err != nil {
		return err
	}
	c, err := a.loadWALConfig(noReplay)
	if err != nil {
		return err
	}
	o, err := a.replayOptions(c, f)
	if err != nil {
		return err
	}
	o.Range = r
	terminal := isTerminal(a.stderr)
	limiter := connect.LogLimiter{Interval: progressInterval}
	limiter.Allow(time.Now()) // the start message counts as the first
	began := time.Now()
	o.Progress = func(p replay.Progress) {
		if terminal {
			_, _ = fmt.Fprintf(unescaped(a.stderr), "\r\x1b[K%s", progressBar(p, time.Since(began)))
		} else if limiter.Allow(time.Now()) {
			o.Logger.Info().Str("replay", o.ID).Stringer("lsn", p.At).Stringer("to", p.To).
				Int("percent", int(100*p.Part())).Int64("records", p.Records).Msg("replay in progress")
		}
	}
	o.Logger.Info().Str("replay", o.ID).Str("prefix", o.Prefix).Bool("dry_run", o.DryRun).Msg("replay started")
	report, err := replay.Run(ctx, o)
	if terminal {
		_, _ = fmt.Fprintln(a.stderr)
	}
	if err != nil {
		return err
	}
	o.Logger.Info().Str("replay", o.ID).Int64("records", report.Records).Msg("replay done")
	text := reportText(report)
	if report.CurrentRows != "" {
		text += "A repair or a snapshot has come after the start, so these records may have former values. " +
			"If a consumer keeps rows, run afterwards: " + a.local.Complete(report.CurrentRows) + "\n"
	}
	if !o.DryRun {
		text += fmt.Sprintf("Once consumers have read it, clean up: walrelay replay -c %s --clean %s\n",
			quoting.Shell(a.configFile), o.ID)
	}
	return a.printResult(f.output, report, text)
}

// progressInterval is the time between progress log lines if stderr is not a terminal.
const progressInterval = 10 * time.Second

// progressBar renders a one-line progress bar.
func progressBar(p replay.Progress, elapsed time.Duration) string {
	return fmt.Sprintf("%s  %d records%s", bar(p.Part()), p.Records, timeLeft(p.Part(), elapsed))
}

// confirm prompts on stderr and reads the answer from stdin. A signal cancels it.
func (a *app) confirm(ctx context.Context, question string) error {
	line := a.prompt(ctx, question+" [yes/no] ") // EOF counts as no
	if ctx.Err() != nil {
		return fmt.Errorf("nothing was done: %w", context.Cause(ctx))
	}
	if s := strings.ToLower(line); s == "y" || s == "yes" {
		return nil
	}
	return &exitError{exitUsage, errors.New("not confirmed, so nothing was done; use --yes to skip the prompt")}
}

// replayOptions turns the configuration into a replay's options.
func (a *app) replayOptions(c config.Config, f replayFlags) (replay.Options, error) {
	live, log, err := a.loggedSpec(c)
	if err != nil {
		return replay.Options{}, err
	}
	id := cmp.Or(f.resume, f.clean, replay.NewID(c.Name, time.Now()))
	o := replay.Options{
		Spec: live, Own: live.Checkpoint, LivePrefix: c.Topics.Prefix, Prefix: f.prefix, InPlace: f.inPlace,
		ID: id, Resume: f.resume != "", Tables: f.qualifiedTables(), DryRun: f.dryRun, Logger: log,
		KafkaUser: c.Kafka.SASL.Username, OwnID: id,
	}
	if f.inPlace {
		o.OwnID = replay.InPlaceID
	}
	o.AppName += "_replay"
	o.Own.Topic = replay.CheckpointTopic(o.Own.Topic, o.OwnID)
	o.Producer.CheckpointTopic = o.Own.Topic
	o.Producer.TransactionalID = replay.TransactionalID(o.Producer.TransactionalID, o.OwnID)
	if err := router.ValidTopicName(o.Own.Topic); err != nil {
		return o, &exitError{exitUsage, fmt.Errorf("--resume: %w", err)}
	}
	if f.inPlace {
		o.Prefix = c.Topics.Prefix
		return o, nil
	}
	o.Prefix = cmp.Or(o.Prefix, replay.DefaultPrefix(id))
	if err := router.ValidTopicName(o.Prefix); err != nil {
		return o, &exitError{exitUsage, fmt.Errorf("--topic-prefix: %w", err)}
	}
	err = wiring.MoveTopics(&o.Spec, c, o.Prefix)
	return o, err
}

// reportText formats the report as text.
func reportText(r replay.Report) string {
	var b strings.Builder
	verb := "delivered"
	if r.DryRun {
		verb = "would deliver"
	}
	fmt.Fprintf(&b, "replay %s %s %d records of %d transactions, after %s up to %s\n", r.ID, verb, r.Records,
		r.Transactions, r.From, r.To)
	for _, t := range r.Topics {
		fmt.Fprintf(&b, "  %s: %d records", t.Topic, t.Records)
		if t.Tombstones > 0 {
			fmt.Fprintf(&b, ", %d of them tombstones", t.Tombstones)
		}
		if t.DeadLetters > 0 {
			fmt.Fprintf(&b, ", %d of them dead letters", t.DeadLetters)
		}
		fmt.Fprintf(&b, "; commits %s%s to %s%s\n", t.FirstLSN, timeSuffix(t.FirstTime), t.LastLSN,
			timeSuffix(t.LastTime))
	}
	if r.LastPosition != "" {
		fmt.Fprintf(&b, "The last position is %s. After the replay, skip the live records from its start up to there.\n",
			r.LastPosition)
	}
	return b.String()
}

func timeSuffix(t *time.Time) string {
	if t == nil {
		return ""
	}
	return " (" + t.UTC().Format(time.RFC3339Nano) + ")"
}
