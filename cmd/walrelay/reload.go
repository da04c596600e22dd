package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	dto "github.com/prometheus/client_model/go"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/command/check"
	"github.com/walrelay/walrelay/internal/config"
)

// reloadCheckTimeout limits the check of a new configuration. The stream continues meanwhile.
const reloadCheckTimeout = 2 * time.Minute

// reloader runs a connector, and replaces it on SIGHUP. The old one stops as on SIGTERM, and the new one starts from
// the checkpoint. So a reload has the guarantees of a restart, and no component sees its options change.
type reloader struct {
	load  func() (config.Config, error)
	check func(ctx context.Context, running, next config.Config) error
	// build returns a connector that continues after previous, which is nil at the start.
	build func(c config.Config, previous *instance) (*instance, error)

	log     zerolog.Logger
	logs    *logSettings
	metrics reloadMetrics

	config  config.Config            // in effect
	current atomic.Pointer[instance] // also read by the admin server

	// fileColumns is source.columns of the last file that could be parsed. It may not be in effect.
	fileColumns map[string]config.Columns

	// The result of the last SIGHUP, for the status.
	last          atomic.Pointer[reloadOutcome]
	pending       atomic.Pointer[[]string] // changed keys that need a restart
	columnsDiffer atomic.Bool              // see compareColumns
}

type reloadMetrics struct{ successful, pending prometheus.Gauge }

func newReloadMetrics(reg prometheus.Registerer) reloadMetrics {
	m := reloadMetrics{
		successful: promauto.With(reg).NewGauge(prometheus.GaugeOpts{
			Name: "walrelay_config_last_reload_successful", Help: "0 if the last SIGHUP was rejected, otherwise 1.",
		}),
		pending: promauto.With(reg).NewGauge(prometheus.GaugeOpts{
			Name: "walrelay_config_restart_keys", Help: "Changed keys that need a restart, as of the last SIGHUP.",
		}),
	}
	m.successful.Set(1)
	return m
}

// Gather implements prometheus.Gatherer for the metrics of the current connector.
func (r *reloader) Gather() ([]*dto.MetricFamily, error) { return r.current.Load().metrics.Gather() }

// reload is a checked configuration with its connector, which has not started.
type reload struct {
	config    config.Config
	connector *instance
	keys      []string
}

// run runs the current connector and its successors, until ctx ends or one of them ends by itself.
func (r *reloader) run(ctx context.Context, hangups <-chan os.Signal) error {
	var fallback *config.Config // the last configuration that worked
	for {
		c := r.current.Load()
		next, err := r.runUntilReload(ctx, c, hangups)
		switch {
		case ctx.Err() != nil:
			return err
		case next != nil:
			if err != nil {
				r.log.Warn().Err(err).Msg("stream did not stop cleanly for the reload; resuming from the checkpoint")
			}
			if c.started() {
				fallback = new(r.config)
			}
			r.accept(*next)
		case err != nil && fallback != nil && !c.started(): // the check did not foresee it
			restored, buildErr := r.build(*fallback, c)
			if buildErr != nil {
				return errors.Join(err, buildErr)
			}
			r.use(*fallback, restored)
			r.reject(err)
			fallback = nil
		default:
			return err
		}
	}
}

// runUntilReload returns when c has ended. next is set if it was stopped for a reload.
func (r *reloader) runUntilReload(
	ctx context.Context, c *instance, hangups <-chan os.Signal,
) (next *reload, err error) {
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { c.renew(ctx) })
	running.Go(func() {
		err = c.run(ctx)
		stop()
	})
	for next == nil && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-hangups:
			var rejected error
			if next, rejected = r.prepare(ctx, c); rejected != nil {
				r.reject(rejected)
			}
		}
	}
	stop()
	running.Wait()
	return next, err
}

// prepare reads and checks the file. It returns nil if the running connector c can stay.
func (r *reloader) prepare(ctx context.Context, c *instance) (*reload, error) {
	file, err := r.load()
	if invalid, ok := errors.AsType[*config.Problems](err); ok && invalid.Columns() != nil {
		r.fileColumns = invalid.Columns()
	}
	if err != nil {
		return nil, err
	}
	r.fileColumns = file.Source.Columns
	r.compareColumns() // the check takes time, and a deployment must not migrate meanwhile
	r.logs.addSecrets(file)
	logWarnings(r.log, file)
	merged, changes := r.config.Reload(file)
	pending := slices.Concat(changes.Restart, changes.Held)
	r.pending.Store(&pending)
	r.metrics.pending.Set(float64(len(pending)))
	for _, key := range changes.Restart {
		r.log.Warn().Str("key", key).Msg(logmsg.ReloadNeedsRestart)
	}
	for _, key := range changes.Held {
		r.log.Warn().Str("key", key).Strs("because_of", changes.Restart).Msg(logmsg.ReloadNeedsRestart)
	}
	if len(changes.Applied) == 0 || slices.Equal(changes.Applied, []string{"log.level"}) {
		r.accept(reload{merged, c, changes.Applied})
		return nil, nil
	}
	if err := errors.Join(r.check(ctx, r.config, merged), ctx.Err()); err != nil {
		return nil, err
	}
	if c, err = r.build(merged, c); err != nil {
		return nil, err
	}
	return &reload{merged, c, changes.Applied}, nil
}

// logWarnings logs the values of a file that are valid, but probably not meant.
func logWarnings(log zerolog.Logger, c config.Config) {
	for _, w := range c.Warnings {
		log.Warn().Stringer("problem", w).Msg("a value in the configuration is probably a mistake")
	}
}

func (r *reloader) use(c config.Config, next *instance) {
	r.config = c
	r.current.Store(next)
	if err := r.logs.setLevel(c.Log.Level); err != nil {
		r.log.Error().Err(err).Msg("log level not changed")
	}
}

func (r *reloader) accept(next reload) {
	r.use(next.config, next.connector)
	r.compareColumns()
	r.last.Store(&reloadOutcome{Time: time.Now(), Result: reloadAccepted, Applied: next.keys})
	r.metrics.successful.Set(1)
	always := r.log.Sample(nil) // the operator waits for this line, whatever the level
	always.Info().Strs("applied", next.keys).Msg(logmsg.Reloaded)
}

func (r *reloader) reject(err error) {
	r.compareColumns()
	r.last.Store(&reloadOutcome{Time: time.Now(), Result: reloadRejected, Reason: r.reasonOf(err)})
	r.metrics.successful.Set(0)
	r.log.Error().Err(err).Msg(logmsg.ReloadRejected)
}

// checkReload returns the problems that keep next from replacing running.
func checkReload(ctx context.Context, running, next config.Config) error {
	if err := next.Validate(); err != nil { // it may be a mix of two files
		return err
	}
	from, err := checkOptions(running, checkFlags{})
	to, nextErr := checkOptions(next, checkFlags{})
	if nextErr != nil {
		return nextErr
	}
	ctx, cancel := context.WithTimeout(ctx, reloadCheckTimeout)
	defer cancel()
	baseline := &from
	if err != nil { // its certificate files are gone, for example
		baseline = nil
	}
	return errors.Join(check.Change(ctx, baseline, to), ctx.Err())
}
