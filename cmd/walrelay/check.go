package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/polling"
	"github.com/walrelay/walrelay/replication"
)

type checkFlags struct {
	fix, output, newTables  choice
	migration, migrationDSN string
	strimzi                 string
	migrationTimeout        time.Duration
	verbose, columns, guard bool
	tally                   check.Tally // of all files
}

const verboseUsage = "list every finding, instead of grouping equal ones"

const newTablesUsage = "how the script lets walrelay capture the tables that later migrations create"

// newCheckCommand returns the check command.
func newCheckCommand(a *app) *cobra.Command {
	var f checkFlags
	cmd := &cobra.Command{
		Use:   "check [-c FILE...] [--fix] [--columns] [-o json] [--migration FILE.sql]",
		Short: "Check PostgreSQL, the tables and Kafka, and show how to fix each problem",
		Long: "Checks everything that the connector needs. What needs a restart of PostgreSQL is\n" +
			"listed first. It changes nothing, and is safe while the connector runs.\n" +
			"With -c A B, it checks each file, and --fix prints one script for all of them.\n" +
			"The exit code is 3 if there are problems; warnings do not count.",
		Args: func(cmd *cobra.Command, args []string) error {
			for _, arg := range args {
				if f.fix.value != "" && slices.Contains(f.fix.choices, arg) {
					return fmt.Errorf("write --fix=%s, with the equals sign", arg)
				}
			}
			return moreFiles(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error { return a.checkFiles(cmd, args, f) },
	}
	flags := cmd.Flags()
	a.addConfigFlag(flags)
	f.fix.choices, f.output.choices = []string{"all", "sql", "kafka"}, []string{"text", "json"}
	flags.Var(&f.fix, "fix", "print one script for the DBA and one for Kafka; nothing is run")
	flags.Lookup("fix").NoOptDefVal = "all"
	f.newTables.choices = check.NewTableWays()
	flags.Var(&f.newTables, "new-tables", "with --fix: "+newTablesUsage)
	flags.BoolVar(&f.guard, "guard", false, "count a missing or outdated guard as a problem, instead of a warning")
	flags.VarP(&f.output, "output", "o", "format of the report")
	flags.BoolVarP(&f.verbose, "verbose", "v", false, verboseUsage)
	flags.BoolVar(&f.columns, "columns", false, "list every column that leaves the database, and what happens to it")
	flags.StringVar(&f.migration, "migration", "",
		"run this SQL `FILE` in a transaction that is rolled back, and report what it would break")
	flags.StringVar(&f.migrationDSN, "migration-dsn", "", "`DSN` with a role that may run the migration")
	addDurationFlag(flags, &f.migrationTimeout, "migration-timeout", 3*time.Second, "longest time for its statements")
	flags.StringVar(&f.strimzi, "strimzi", "",
		"with topics.create: false, print the missing topics as KafkaTopic objects of this Strimzi `CLUSTER`")
	for _, other := range []string{"fix", "output", "migration"} {
		cmd.MarkFlagsMutuallyExclusive("strimzi", other)
	}
	for _, other := range []string{"fix", "strimzi", "migration"} {
		cmd.MarkFlagsMutuallyExclusive("columns", other)
	}
	return cmd
}

func (f checkFlags) printsSQL() bool { return f.fix.value == "all" || f.fix.value == "sql" }

func (a *app) runCheck(ctx context.Context, f checkFlags) (check.Report, *check.Summary, error) {
	c, err := a.loadConfig()
	if err != nil {
		return nil, nil, err
	}
	return a.checkConfig(ctx, c, f)
}

func (a *app) checkConfig(ctx context.Context, c config.Config, f checkFlags) (check.Report, *check.Summary, error) {
	o, err := checkOptions(c, f)
	if err != nil {
		return nil, nil, &exitError{exitUsage, err}
	}
	progress := a.newProgressLine()
	o.Columns, o.Tally, o.OnProgress = f.columns, f.tally, progress.steps()
	report, summary := check.Run(ctx, o)
	progress.clear()
	report.Redact(c.Redactor().Replace)
	return report, summary, context.Cause(ctx)
}

// checkVerdict returns an error if a report has problems.
func (a *app) checkVerdict(report check.Report, f checkFlags) error {
	if report.Count(check.Problem) == 0 {
		return nil
	}
	if f.fix.value != "" && !report.Steps().ByHand {
		return &exitError{exitDifference, errors.New(afterScript(report.Steps(), f.fix.value))}
	}
	next := fmt.Sprintf("walrelay check -c %s --fix prints scripts that fix them", quoting.Shell(a.configFile))
	if f.fix.value != "" || f.migration != "" || f.strimzi != "" || !report.Fixable() {
		next = "fix them, then check again"
	}
	return &exitError{exitDifference, errors.New("the check found problems; " + next)}
}

// afterScript says what follows --fix if the scripts fix every problem.
func afterScript(steps check.Steps, printed string) string {
	const next = "nothing is changed yet; read the script, run it as an administrator, then check again"
	switch {
	case printed == "sql" && steps.Kafka:
		return next + "; Kafka needs the script of --fix=kafka"
	case printed == "kafka" && steps.SQL:
		return next + "; PostgreSQL needs the script of --fix=sql"
	}
	return next
}

func (a *app) printCheck(r check.Report, summary *check.Summary, f checkFlags) error {
	if f.strimzi != "" {
		_, err := fmt.Fprint(a.stdout, r.KafkaTopics(f.strimzi))
		return err
	}
	out := struct {
		Problems int                  `json:"problems"`
		Warnings int                  `json:"warnings"`
		Findings check.Report         `json:"findings"`
		Summary  *check.Summary       `json:"summary,omitempty"`
		Columns  []check.TableColumns `json:"columns,omitempty"`
		SQL      string               `json:"sql_script,omitempty"`
		Kafka    string               `json:"kafka_script,omitempty"`
	}{Problems: r.Count(check.Problem), Warnings: r.Count(check.Warning), Findings: r, Summary: summary}
	if summary != nil {
		out.Columns = summary.Columns
	}
	if f.printsSQL() {
		out.SQL = r.SQLScript() + "\n"
	}
	if f.fix.value == "all" || f.fix.value == "kafka" {
		out.Kafka = r.KafkaScript()
	}
	if f.output.value == "json" {
		return printJSON(a.stdout, out)
	}
	r = r.At(a.local)
	text := r.Brief(lineWidth(a.stdout))
	if f.verbose || f.migration != "" { // a reviewer needs every effect of a migration
		text = r.Format(lineWidth(a.stdout))
	}
	if text += "\n"; summary != nil && f.migration == "" {
		text += summary.String()
	}
	if script := out.SQL + out.Kafka; script != "" {
		_, err := fmt.Fprint(a.stdout, script)
		return err
	}
	if out.Problems+out.Warnings > 0 {
		text += fmt.Sprintf("%-10s %s\n", "see:", problem.SourceURL+f.manualPage())
	}
	_, err := fmt.Fprint(a.stdout, check.FormatColumns(out.Columns)+text+r.Totals())
	return err
}

func (f checkFlags) manualPage() string {
	if f.migration != "" {
		return "docs/how-to/migrations.md#check-a-migration"
	}
	return "docs/reference/commands.md#check-a-setup"
}

func checkOptions(c config.Config, f checkFlags) (check.Options, error) {
	r, err := wiring.Relay(c, zerolog.Nop(), prometheus.NewRegistry())
	if err != nil {
		return check.Options{}, err
	}
	app := r.AppName + "_check"
	own := r.Spec
	own.AppName = app
	o := check.Options{
		Spec: r.Spec, Start: &relay.DryRun{Options: r}, Source: own.Connect,
		Audit: c.Audit.Enabled, RecoversSlot: c.Source.OnLostSlot == config.OnLostSlotRecover,
		Survey: r.Survey(), Anchor: r.Anchor, Messages: len(r.MessagePrefixes) > 0, KafkaUser: c.Kafka.SASL.Username,
		Registry: wiring.RegistryOf(r.Router), Tables: c.Source.Tables, NewTables: f.newTables.value,
		RequireGuard: f.guard,
	}
	if c.Source.Mode == config.ModePolling {
		o.Polling, o.Start = true, &polling.DryRun{Poller: polling.New(wiring.Polling(c, r, zerolog.Nop()))}
	}
	writer := replication.NewConnector(r.DSN, app, r.ConnOptions...) // a migration needs a session of its own
	if r.Snapshot.PrimaryDSN != "" {
		o.Primary = own.ConnectPrimary
		writer = o.Primary
	}
	switch {
	case o.NewTables != "" && !f.printsSQL():
		return o, errors.New("--new-tables needs --fix or --fix=sql, which prints its SQL")
	case o.NewTables != "" && (o.Polling || r.Existing):
		return o, errors.New("--new-tables needs publications that walrelay manages; with source.publication-mode: " +
			"existing, your publication decides, and with polling there is none")
	case f.strimzi != "" && r.Topics.Create:
		return o, errors.New("--strimzi needs topics.create: false; otherwise walrelay creates the topics itself")
	case f.migration == "" && f.migrationDSN != "":
		return o, errors.New("--migration-dsn needs --migration FILE.sql")
	case f.migration == "":
		return o, nil
	case f.migrationTimeout <= 0:
		return o, errors.New("--migration-timeout must be positive, such as 3s")
	case f.fix.value != "":
		return o, errors.New("--fix cannot be combined with --migration; run them separately")
	case f.migrationDSN != "":
		dsn := config.NewDSN(f.migrationDSN)
		if reason, remedy := dsn.Check(); reason != "" {
			return o, fmt.Errorf("--migration-dsn: %s; %s", reason, remedy)
		}
		writer = replication.NewConnector(dsn.Reveal(), app)
	}
	sql, err := config.ReadTextFile(f.migration, config.LargeFile)
	if err != nil {
		return o, fmt.Errorf("--migration: %w", err)
	}
	o.Migration = &check.Migration{SQL: string(sql), Connect: writer, Timeout: f.migrationTimeout}
	return o, nil
}
