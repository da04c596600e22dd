package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/admin"
	"github.com/walrelay/walrelay/internal/relay/polling"
	tablerepair "github.com/walrelay/walrelay/internal/tables/repair"
)

// newRunCommand returns the run command, which runs the connector.
func newRunCommand(a *app) *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run [-c FILE] [--from-lsn L] [--takeover] [--until-caught-up]",
		Short: "Stream the database into Kafka until SIGTERM or SIGINT",
		Long: "Streams committed changes and outbox rows into Kafka, exactly once. Existing rows\n" +
			"are read while streaming (snapshot.mode).\n\n" +
			"On SIGTERM or SIGINT, the current batch is delivered and confirmed within\n" +
			"stop-timeout, and the exit code is 0. A second signal aborts.\n\n" +
			"SIGHUP reloads the file, and logs each changed key that needs a restart.\n\n" +
			"A second instance with the same file stands by, and takes over if the first ends.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return a.run(cmd.Context(), f) },
	}
	a.addConfigFlag(cmd.Flags())
	cmd.Flags().BoolVar(&f.untilCaughtUp, "until-caught-up", false,
		"exit 0 once everything committed before the start is in Kafka and every table is read")
	cmd.Flags().BoolVar(&f.takeover, "takeover", false,
		"first terminate the walsender that holds this connector's slot")
	cmd.Flags().StringVar(&f.fromLSN, "from-lsn", "",
		"first rewind to this LSN, `X/Y` or a record's position; a restart with the same value does not rewind again")
	return cmd
}

type runFlags struct {
	untilCaughtUp bool
	takeover      bool
	fromLSN       string
}

func (a *app) run(ctx context.Context, f runFlags) error {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	from, err := parseLSN("--from-lsn", f.fromLSN)
	if err != nil {
		return err
	}
	c, err := a.readConfig()
	if err != nil {
		return err
	}
	watch := observers{configFile: a.configFile}
	log, logs, err := newReloadableLogger(c, a.local, a.stderr, &watch.events)
	if err != nil {
		return err
	}
	logWarnings(log, c)
	stopTracing := watch.startTracing(ctx, c.Name, log)
	defer stopTracing()
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	repairs := tablerepair.NewBackground(context.WithoutCancel(ctx))
	defer func() {
		if err := repairs.Close(); err != nil {
			log.Warn().Err(err).Msg("cannot release temporary files")
		}
	}()
	r := &reloader{
		load: a.readConfig, check: checkReload, fileColumns: c.Source.Columns,
		log: log, logs: logs, metrics: newReloadMetrics(registry),
		build: func(c config.Config, previous *instance) (*instance, error) {
			return a.newInstance(c, f, from, log, previous, &watch, repairs)
		},
	}
	first, err := r.build(c, nil)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	r.use(c, first)
	registry.MustRegister(r.problemsGauge())
	info, _ := debug.ReadBuildInfo()
	log.Info().Str("version", versionLine(version, info)).Str("name", c.Name).Msg(logmsg.ProcessStarting)

	// The admin server stops with the relay, not with the signal, so it still responds while the last batch is
	// delivered.
	adminCtx, endAdmin := context.WithCancel(context.WithoutCancel(ctx))
	defer endAdmin()
	var g errgroup.Group
	relayCtx, endRelay := context.WithCancelCause(ctx)
	defer endRelay(nil)
	g.Go(func() error {
		err := watch.serveAdmin(adminCtx, r, admin.Options{
			Listen:   c.Admin.Listen,
			Token:    c.Admin.Token,
			Profiles: c.Admin.Profiles,
			Gatherer: prometheus.Gatherers{registry, r},
			Status:   r.status,
			Healthy:  func() error { return r.current.Load().healthy() },
			Ready:    r.ready,
			Problems: func() int { return len(r.report().Problems) },
			Logger:   log.With().Str("component", "admin").Logger(),
		})
		if err != nil {
			endRelay(err)
			return fmt.Errorf("admin server: %w", err)
		}
		return nil
	})
	g.Go(func() error {
		defer endAdmin()
		return r.run(relayCtx, hangups)
	})
	if err := g.Wait(); err != nil {
		return err
	}
	log.Info().Msg("walrelay stopped")
	return nil
}

// instance is the common view of the WAL relay and the poller.
type instance struct {
	run     func(context.Context) error
	ready   func() (role string, err error)
	healthy func() error
	started func() bool
	renew   func(context.Context) // renews credentials
	metrics prometheus.Gatherer
	tail    tailFunc
	audited bool // audit.enabled

	// One of these is set.
	relay  *relay.Relay
	poller *polling.Poller
}

func (a *app) newInstance(
	c config.Config, f runFlags, from checkpoint.LSN, log zerolog.Logger, previous *instance, watch *observers,
	repairs *tablerepair.Background,
) (*instance, error) {
	creds, registry := credentials.New(c, log), prometheus.NewRegistry()
	registry.MustRegister(creds, buildInfo())
	tables := relay.NewTableSeries(registry)
	o, err := wiring.RelayWith(creds, c, log, tables)
	if err != nil {
		return nil, err
	}
	wiring.AddComparisons(&o, c)
	o.Background = repairs
	speedup, _ := a.env(relay.SpeedupEnv)
	if o.Intervals, err = relay.Speedup(speedup); err != nil {
		return nil, err
	}
	hold, _ := a.env(testhook.PollHoldEnv)
	o.Intervals.CatalogHold = testhook.PollHold(hold)
	watch.attach(&o)
	o.Series, o.Kafka.Hooks = tables, kafka.ClientMetrics(tables)
	o.Producer.Client.Hooks = o.Kafka.Hooks
	o.UntilCaughtUp, o.Takeover = f.untilCaughtUp, f.takeover
	o.HideValues = c.Admin.Token.IsZero()
	if o.Risks, err = newRiskWatch(c, o); err != nil {
		return nil, err
	}
	if c.Source.Mode == config.ModePolling {
		if f.takeover {
			return nil,
				errors.New("--takeover does not apply to source.mode polling, which has no slot; remove it: " +
					"instances share the work")
		}
		if from > 0 {
			return nil,
				errors.New("--from-lsn does not apply to source.mode polling, which does not read the WAL; remove it")
		}
		p := polling.New(wiring.Polling(c, o, log))
		if previous != nil {
			p.Follow(previous.poller)
		}
		return &instance{
			run: p.Run, ready: p.Ready, healthy: p.Healthy,
			started: p.Started, renew: creds.Renew, metrics: registry, tail: pageTail(c, creds), poller: p,
		}, nil
	}
	if from > 0 {
		set, err := a.setOptions(c)
		if err != nil {
			return nil, err
		}
		set.LSN, set.Once, set.Takeover = from, true, f.takeover
		o.Rewind = func(ctx context.Context) error { return rewind(ctx, set, log) }
	}
	r := relay.New(o)
	if previous != nil {
		r.Follow(previous.relay)
	}
	return &instance{
		run: r.Run, ready: r.Ready, healthy: r.Healthy,
		started: r.Started, renew: creds.Renew, metrics: registry, tail: pageTail(c, creds), relay: r,
		audited: c.Audit.Enabled,
	}, nil
}

// newRiskWatch returns the checks that run beside a connector. They use its credentials, and take turns with its parts
// at a connection limit.
func newRiskWatch(c config.Config, running relay.Options) (*check.Watch, error) {
	o, err := checkOptions(c, checkFlags{})
	if err != nil {
		return nil, err
	}
	own := running.Spec
	own.AppName += "_check"
	o.Source = own.Connect
	tick := running.Intervals.Catalog
	return &check.Watch{Options: o, Tick: tick, Redact: c.Redactor().Replace, Logger: running.Logger}, nil
}

// rewind implements --from-lsn.
func rewind(ctx context.Context, o recovery.SetOptions, log zerolog.Logger) error {
	o.Confirm = func(text string) error {
		log.Warn().Stringer("lsn", o.LSN).Msg(text)
		return nil
	}
	r, err := recovery.Set(ctx, o)
	if err != nil {
		return fmt.Errorf("--from-lsn: %w", err)
	}
	if r.Already {
		log.Info().Stringer("lsn", o.LSN).Msg(logmsg.RewindAlreadyDone)
		return nil
	}
	log.Info().Str("from", r.From).Str("to", r.To).Msg("--from-lsn is done and recorded in the checkpoint")
	return nil
}
