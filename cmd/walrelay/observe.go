package main

import (
	"context"
	"errors"
	"io"
	"runtime/debug"
	"sync"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/command/credentials"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/admin"
	"github.com/walrelay/walrelay/internal/relay/tracing"
)

// pageRecords is the number of records that the status page shows.
const pageRecords = 20

// observers connects the status page and the traces to a connector.
type observers struct {
	configFile string // for the commands on the page
	events     admin.Events
	tracer     *tracing.Tracer // nil if tracing is off
}

// startTracing only warns about invalid variables, because platforms set them for all processes alike.
func (w *observers) startTracing(ctx context.Context, name string, log zerolog.Logger) (stop func()) {
	var err error
	if w.tracer, err = tracing.New(ctx, name, version, log); err != nil {
		log.Warn().Err(err).Str("hint", "correct the variable and restart").Msg("tracing is off")
	}
	if w.tracer == nil {
		return func() {}
	}
	return w.tracer.Close
}

func (w *observers) attach(o *relay.Options) {
	if w.tracer != nil {
		o.Producer.OnDelivery = w.tracer.Delivery
	}
	if next := o.Router.OnDeadLetter; next != nil {
		o.Router.OnDeadLetter = func(table, reason, position string) {
			w.events.DeadLetter(table, reason, position)
			next(table, reason, position)
		}
	}
}

type tailFunc func(ctx context.Context, names []string, w io.Writer) error

// serveAdmin is admin.Run with the status page.
func (w *observers) serveAdmin(ctx context.Context, r *reloader, o admin.Options) error {
	info, _ := debug.ReadBuildInfo()
	page := admin.NewPage(admin.PageOptions{
		Version: versionLine(version, info), Status: o.Status, Metrics: o.Gatherer, Events: &w.events,
		ConfigFile: w.configFile, Protected: !o.Token.IsZero(),
		Audited: func() bool { return r.current.Load().audited },
		Redact:  func(s string) string { return r.logs.secrets.Load().Replace(s) },
		Tail: func(ctx context.Context, names []string, out io.Writer) error {
			return r.current.Load().tail(ctx, names, out)
		},
	})
	o.Page = page.Register
	ctx, cancel := context.WithCancel(ctx)
	var history sync.WaitGroup
	defer history.Wait()
	defer cancel()
	history.Go(func() { page.Run(ctx) })
	return admin.Run(ctx, o)
}

func pageTail(c config.Config, creds *credentials.Provider) tailFunc {
	return func(ctx context.Context, names []string, w io.Writer) error {
		err := runTail(ctx, c, creds, tail.Options{
			Selection: tail.Selection{Names: names, OwnOnly: true},
			Last:      pageRecords, Print: tail.Printer(w, "text", true), Notify: func(string) {},
		})
		if errors.Is(err, tail.ErrNoTopic) {
			return errors.New("this connector has written no records there; enter schema.table or one of its topics")
		}
		return err
	}
}
