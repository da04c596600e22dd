package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/command/migrate"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/replication"
)

// migration is one run of migrate debezium.
type migration struct {
	*app
	connector, worker, offsets, out string
	back                            bool

	exists bool // the configuration file
	in     migrate.Input
	o      migrate.Options
	trial  migrate.TrialFiles
}

// newMigrateCommand returns the migrate command, which takes over from another tool.
func newMigrateCommand(a *app) *cobra.Command {
	m := &migration{app: a}
	debezium := &cobra.Command{
		Use:   "debezium --connector FILE [--offsets SOURCE] [--out FILE] [--back]",
		Short: "Take over a Debezium PostgreSQL connector, or hand it back",
		Long: "Writes a configuration with the connector's slot, publication, topics and records,\n" +
			"and lists the options that have no counterpart. An existing file is kept and used.\n" +
			"With --offsets, it also stores the position of the stopped connector as walrelay's.\n" +
			"--back stores walrelay's position as Debezium's. Both are safe to repeat.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return errors.Join(m.run(cmd.Context()), m.trial.Remove()) },
	}
	flags := debezium.Flags()
	flags.StringVar(&m.connector, "connector", "", "the connector's JSON or properties `FILE`")
	flags.StringVar(&m.worker, "worker", "", "the worker's properties `FILE`, for converters and Kafka")
	flags.StringVar(&m.offsets, "offsets", "", "`SOURCE` of the offset: Connect's URL, topic:NAME or file:PATH")
	flags.StringVarP(&m.out, "out", "o", "",
		"configuration `FILE` to write, or to use if it exists (default $WALRELAY_CONFIG, then walrelay.yaml)")
	flags.StringVarP(&a.configFile, "config", "c", "", "existing configuration `FILE`, instead of --out")
	flags.StringVar(&m.in.DSN, "dsn", "", "`DSN` of the database, if the connector's does not work from here")
	flags.StringSliceVar(&m.in.Brokers, "brokers", nil, "`LIST` of brokers (default: the worker's, or localhost:9092)")
	flags.StringSliceVar(&m.o.Accept, "accept", nil, "`LIST` of differences to accept, as a refusal names them")
	flags.BoolVar(&m.back, "back", false, "hand the slot back to Debezium")
	debezium.MarkFlagsOneRequired("connector")
	debezium.MarkFlagsMutuallyExclusive("config", "out")
	return newGroup("migrate", "Take over from Debezium", debezium)
}

func (m *migration) run(ctx context.Context) error {
	if err := m.readFiles(); err != nil {
		return &exitError{exitUsage, err}
	}
	connection, err := migrate.Connection(m.in)
	if err != nil && !m.exists {
		return &exitError{exitUsage, err}
	}
	if err := m.configure(connection); err != nil {
		return err
	}
	if m.exists && (m.in.DSN != "" || len(m.in.Brokers) > 0) {
		m.printf("using the addresses in the existing %s, not --dsn or --brokers", m.configFile)
	}
	m.printf("brokers: %s", strings.Join(m.o.Config.Kafka.Brokers, ","))
	if m.back {
		return m.handBack(ctx)
	}
	t, err := m.translate(ctx)
	if err != nil {
		return err
	}
	next := "stop Debezium, then run this command with --offsets to take over its position"
	if m.offsets != "" {
		// The checkpoint comes first, so that a kill leaves no new file that would start at the slot.
		if err := m.takeOver(ctx); err != nil {
			return err
		}
		next = "walrelay run -c " + quoting.Shell(m.configFile)
	} else if err := m.checkStart(ctx); err != nil {
		return err
	}
	if m.exists {
		m.printf("kept the existing %s", m.configFile)
	} else {
		if err := t.Write(m.configFile); err != nil {
			return fmt.Errorf("write the configuration: %w; run this command again with another --out", err)
		}
		m.printf("wrote %s", m.configFile)
		for _, file := range slices.Sorted(maps.Keys(t.Secrets)) {
			m.printf("wrote a secret to %s; keep it out of version control", file)
		}
	}
	m.printf("next: %s", next)
	return nil
}

func (m *migration) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(m.stdout, format+"\n", args...)
}

func (m *migration) readFiles() error {
	if m.back && m.offsets == "" {
		return errors.New("--back needs --offsets: Connect's URL, topic:NAME or file:PATH")
	}
	named, _ := m.env(configVariable)
	m.out = cmp.Or(m.out, named, defaultConfigFile)
	_, err := os.Stat(m.out)
	m.exists, m.configFile = err == nil || m.back || m.configFile != "", cmp.Or(m.configFile, m.out)
	var worker []byte
	if m.worker != "" {
		if worker, err = config.ReadTextFile(m.worker, config.Medium); err != nil {
			return fmt.Errorf("--worker: %w", err)
		}
	}
	text, err := config.ReadTextFile(m.connector, config.Medium)
	if err == nil {
		m.in.Connector, err = migrate.ParseConnector(string(text), string(worker))
	}
	if err == nil {
		err = m.in.Connector.Resolve(m.env)
	}
	if err != nil {
		return fmt.Errorf("--connector: %w", err)
	}
	m.in.File, err = filepath.Abs(m.configFile)
	return err
}

// configure sets the options from the existing file, or else from t.
func (m *migration) configure(t migrate.Translation) (err error) {
	if m.exists {
		m.o.Config, err = m.loadWALConfig(noCheckpoint)
	} else if m.o.Config, err = t.Config(m.env); err == nil {
		err = m.trial.Use(t, &m.o.Config)
	}
	if err != nil {
		return err
	}
	r, err := wiring.Relay(m.o.Config, zerolog.Nop(), prometheus.NewRegistry())
	m.o.Relay = migrate.Relay{
		Spec: r.Spec,
		DryRun: func(ctx context.Context, conn *replication.Conn, store *kafka.Store) error {
			start := relay.DryRun{Options: r}
			facts, err := start.Facts(ctx, conn, store)
			if err != nil {
				return err
			}
			tables, err := start.Tables(ctx, conn, facts)
			if err != nil || slices.Contains(m.o.Accept, acceptCheck) {
				return err
			}
			for _, t := range tables.SetAside {
				err = errors.Join(err, advise.With(&checkpoint.Refusal{
					What: fmt.Sprintf("table %s would be set aside: %s", t.Table, t.Reason),
					Risk: "its changes would not be sent",
				},
					t.Remedy,
					"or pass --accept "+acceptCheck))
			}
			return err
		},
	}
	m.o.Offsets = migrate.Offsets{Source: m.offsets, Connector: m.in.Connector, Kafka: m.o.Relay.Kafka}
	return err
}

func (m *migration) translate(ctx context.Context) (t migrate.Translation, err error) {
	if m.in.Tables, err = migrate.ReadTables(ctx, m.o.Relay); err != nil {
		return t, err
	}
	if m.offsets != "" && slices.Contains(m.o.Accept, "snapshot") {
		stored, err := m.o.Offsets.Load(ctx)
		if err != nil {
			return t, err
		}
		m.in.Offset = stored.Offset
	}
	m.o.Tables, m.in.Cluster = m.in.Tables, migrate.ReadCluster(ctx, m.o.Relay, m.in.Connector)
	if t, err = migrate.Translate(m.in); err != nil {
		return t, &exitError{exitUsage, err}
	}
	if err := m.report("some options cannot be translated exactly", t.Differences); err != nil {
		return t, err
	}
	if err := m.use(t); err != nil {
		return t, err
	}
	return t, m.report("some topics are too small for Debezium's records", t.SmallTopics(ctx, m.o))
}

// use continues with t, or with the existing file if that agrees with t.
func (m *migration) use(t migrate.Translation) error {
	if !m.exists {
		return m.configure(t)
	}
	translated, err := t.Config(m.env)
	if err != nil {
		return err
	}
	if err := migrate.VerifyFile(m.o.Config, translated, m.in.Tables); err != nil {
		return err
	}
	if have, want := m.o.Config.Kafka.Compression, translated.Kafka.Compression; have != want && have != "none" {
		m.printf("%-8s  kafka.compression: %s has %s, and Debezium %s; every consumer needs that codec",
			"note", m.configFile, have, want)
	}
	return nil
}

// acceptCheck is the value of --accept for the problems that a start would have.
const acceptCheck = "check"

// checkStart reports what walrelay check would, while Debezium still runs.
func (m *migration) checkStart(ctx context.Context) error {
	o, err := checkOptions(m.o.Config, checkFlags{})
	if err != nil {
		return err
	}
	o.SkipEstimate = true
	var problems []migrate.Difference
	redactor := m.o.Config.Redactor()
	findings, _ := check.Run(ctx, o) // the summary repeats them
	for _, f := range findings {
		if f.Status == check.Problem {
			text := f.Message
			if remedy := cmp.Or(f.Remedy, f.Fix); remedy != "" {
				text += "; " + remedy
			}
			problems = append(problems, migrate.Difference{Option: acceptCheck, Effect: redactor.Replace(text), Unsafe: true})
		}
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return m.report("walrelay would not start or would leave out tables, so keep Debezium running", problems)
}

// report prints the differences, and refuses unsafe ones that were not accepted.
func (m *migration) report(what string, differences []migrate.Difference) error {
	var open []string
	for _, d := range differences {
		label := "note"
		if slices.Contains(m.o.Accept, d.Option) {
			label = "accepted"
		} else if d.Unsafe {
			label, open = "problem", append(open, d.Option)
		}
		m.printf("%-8s  %s: %s", label, d.Option, d.Effect)
	}
	if len(open) == 0 {
		return nil
	}
	slices.Sort(open)
	return &exitError{exitDifference, fmt.Errorf("%s; nothing was written; to continue as described, add --accept %s",
		what, quoting.Shell(strings.Join(slices.Compact(open), ",")))}
}

func (m *migration) takeOver(ctx context.Context) error {
	r, err := migrate.TakeOver(ctx, m.o)
	if err != nil {
		return err
	}
	if r.Already {
		m.printf("already taken over: walrelay continues at %s", r.Position)
		return nil
	}
	m.printf("took over slot %s: walrelay continues at %s", m.o.Relay.Slot, r.Position)
	bound := ""
	if !r.Exact {
		bound = "up to "
	}
	m.printf("repeats: %s%d records that Debezium sent after its stored offset", bound, r.Repeats)
	if r.ReadsTables {
		m.printf("the tables are also read, because Debezium has not finished a snapshot")
	}
	return nil
}

func (m *migration) handBack(ctx context.Context) error {
	r, err := migrate.HandBack(ctx, m.o)
	if err != nil {
		return err
	}
	done := "wrote the offset"
	if r.Already {
		done = "the offset is already up to date"
	}
	m.printf("%s: Debezium continues at %s\nnext: start Debezium, and keep walrelay stopped", done, r.Position)
	return nil
}
