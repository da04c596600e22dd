package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/command/request"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/polling"
	"github.com/walrelay/walrelay/internal/tables/verify"
)

// deadEvents finds and settles the undelivered events of some outboxes, or of all.
type deadEvents struct {
	config  config.Config
	options relay.Options
	names   []string
}

func (d deadEvents) polls() bool { return d.config.Source.Mode == config.ModePolling }

func (d deadEvents) list(ctx context.Context) (undelivered.Ledger, error) {
	all, err := request.Undelivered(ctx, d.options.Spec, !d.polls())
	maps.DeleteFunc(all, func(outbox string, _ undelivered.Entry) bool {
		is := func(name string) bool { return name == outbox || glob.Qualify(name) == outbox }
		return len(d.names) > 0 && !slices.ContainsFunc(d.names, is)
	})
	return all, err
}

// settle applies an action to the result of list, and returns what is left.
func (d deadEvents) settle(
	ctx context.Context, listed undelivered.Ledger, action checkpoint.Action,
) (left undelivered.Ledger, err error) {
	why := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		order := undelivered.Order{Action: action, Until: listed[name].Until}
		if d.polls() {
			poller := polling.New(wiring.Polling(d.config, d.options, zerolog.Nop()))
			why[name], err = poller.Settle(ctx, name, order)
		} else {
			err = request.Settle(ctx, d.options.Spec, []string{name}, order, verify.DefaultTimeout)
		}
		if err != nil {
			return nil, fmt.Errorf("outbox %s: %w", name, err)
		}
	}
	left, err = d.list(ctx)
	for name, e := range left {
		e.Why = cmp.Or(why[name], e.Why)
		left[name] = e
	}
	return left, err
}

// dismiss gives up the result of list.
func (d deadEvents) dismiss(ctx context.Context, listed undelivered.Ledger) error {
	left, err := d.settle(ctx, listed, undelivered.Dismiss)
	if err != nil {
		return err
	}
	if problems := left.Problems(); len(problems) > 0 {
		return fmt.Errorf("some events are newer, or could not be dismissed: %s", problems[0].Text)
	}
	return nil
}

func newDeadEvents(c config.Config, names []string) (deadEvents, error) {
	o, err := wiring.Relay(c, zerolog.Nop(), nil)
	return deadEvents{c, o, names}, err
}

// repairPolled is verify --repair for polling, where only the dead letters show what is missing.
func (a *app) repairPolled(ctx context.Context, c config.Config, f verifyFlags) error {
	if !f.repair {
		return &exitError{exitUsage, errors.New("source.mode is polling, which publishes at least once and stores no " +
			"position, so topics and tables cannot be compared exactly: the marks in the outbox table record what is " +
			"published; walrelay status counts the undelivered events, and --repair sends them")}
	}
	d, err := newDeadEvents(c, f.tables)
	if err != nil {
		return err
	}
	listed, err := d.list(ctx)
	if err != nil {
		return err
	}
	left, err := d.settle(ctx, listed, undelivered.Send)
	if err != nil {
		return err
	}
	report := verify.PolledReport(c.Name, listed, left)
	if f.output.value == "json" {
		err = printJSON(a.stdout, report)
	} else {
		_, err = fmt.Fprintln(a.stdout, a.local.Complete(quoting.TerminalLines(strings.Join(report.Notes, "\n"))))
	}
	if err == nil && report.Differences > 0 {
		err = &exitError{exitDifference, fmt.Errorf("%d events are undelivered", report.Differences)}
	}
	return err
}

// sendUndelivered has the connector send the undelivered events of a report, and updates their outboxes' part of it.
func sendUndelivered(ctx context.Context, o verify.Options, report *verify.Report) error {
	if o.Outboxes = report.WithUndelivered(); len(o.Outboxes) == 0 {
		return nil
	}
	o.Logger.Info().Strs("outboxes", o.Outboxes).Msg("waiting for the connector to send the undelivered events")
	if err := request.Settle(ctx, o.Spec, o.Outboxes, undelivered.Order{Action: undelivered.Send}, o.Timeout); err != nil {
		return err
	}
	again, err := verify.Run(ctx, o)
	if err == nil {
		report.Sent(again)
	}
	return err
}

// askWaitingEvent returns a function that asks the connector for the event at which it waits. The result is nil if
// there is none, or no answer.
func askWaitingEvent(c config.Config) func(context.Context) *undelivered.WaitingEvent {
	return func(ctx context.Context) *undelivered.WaitingEvent {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		event, _ := findWaitingEvent(ctx, c, skipFlags{}) // the caller names both possibilities then
		return event
	}
}
